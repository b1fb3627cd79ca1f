/* A PKCS#11 module that adds two restrictions of AWS CloudHSM's Client SDK 5 to the module in SOFTHSM_MODULE.
 *
 * It opens no read-only session. AES-GCM needs an IV of zeros, which it overwrites with its own (CloudHSM User Guide,
 * "Supported mechanisms").
 */
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

typedef unsigned long ck_ulong;

enum { CKF_RW_SESSION = 2, CKR_FUNCTION_FAILED = 6, CKR_MECHANISM_PARAM_INVALID = 0x71 };
/* Positions in CK_FUNCTION_LIST of version 2.40. */
enum { OPEN_SESSION = 12, ENCRYPT_INIT = 29, FUNCTION_COUNT = 68 };

struct function_list { unsigned char version[2]; void *functions[FUNCTION_COUNT]; };
/* The first members of CK_GCM_PARAMS and CK_MECHANISM. */
struct gcm_parameters { unsigned char *iv; ck_ulong iv_len; };
struct mechanism { ck_ulong type; struct gcm_parameters *gcm; };

static struct function_list *softhsm, restricted;

static ck_ulong open_session(ck_ulong slot, ck_ulong flags, void *application, void *notify, ck_ulong *session) {
    typeof(open_session) *next = softhsm->functions[OPEN_SESSION];
    return flags & CKF_RW_SESSION ? next(slot, flags, application, notify, session) : CKR_FUNCTION_FAILED;
}

static ck_ulong encrypt_init(ck_ulong session, struct mechanism *mechanism, ck_ulong key) {
    static const unsigned char zeros[12];
    typeof(encrypt_init) *next = softhsm->functions[ENCRYPT_INIT];
    if (mechanism->gcm->iv_len != sizeof zeros || memcmp(mechanism->gcm->iv, zeros, sizeof zeros) != 0)
        return CKR_MECHANISM_PARAM_INVALID;
    return getentropy(mechanism->gcm->iv, sizeof zeros) == 0 ? next(session, mechanism, key) : CKR_FUNCTION_FAILED;
}

ck_ulong C_GetFunctionList(struct function_list **list) {
    void *module = dlopen(getenv("SOFTHSM_MODULE"), RTLD_NOW);
    typeof(C_GetFunctionList) *next = module ? dlsym(module, "C_GetFunctionList") : nullptr;
    if (!next || next(&softhsm) != 0)
        return CKR_FUNCTION_FAILED;
    restricted = *softhsm;
    restricted.functions[OPEN_SESSION] = open_session;
    restricted.functions[ENCRYPT_INIT] = encrypt_init;
    *list = &restricted;
    return 0;
}
