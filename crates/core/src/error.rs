//! Stable error codes for users and scripts, and the exit code of each.
//!
//! A code identifies a condition that a user can act on. Codes are never reused or renumbered. Each module's error
//! types carry the details and map to a code here.

use std::fmt;

macro_rules! codes {
    ($(#[doc = $title:literal] $name:ident = $number:literal, exit $exit:literal, $remedy:literal;)*) => {
        /// A stable error code.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Code {
            $(#[doc = $title] $name,)*
        }

        impl Code {
            /// All codes, ascending.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The numeric part of the error code, such as 31 for `SR0031`.
            pub const fn number(self) -> u16 {
                match self { $(Self::$name => $number,)* }
            }

            /// Returns the code with this number, if this release knows it.
            pub fn of_number(number: u16) -> Option<Self> {
                Self::ALL.iter().copied().find(|code| code.number() == number)
            }

            /// The process's exit code.
            pub const fn exit(self) -> u8 {
                match self { $(Self::$name => $exit,)* }
            }

            /// A one-sentence description of the error.
            pub const fn title(self) -> &'static str {
                match self { $(Self::$name => $title.trim_ascii_start(),)* }
            }

            /// What to do next, in one sentence.
            pub const fn remedy(self) -> &'static str {
                match self { $(Self::$name => $remedy,)* }
            }
        }
    };
}

codes! {
    /// The command line is invalid.
    Usage = 1, exit 2, "Correct the argument that the message names; `strongroom COMMAND --help` lists the valid arguments and options.";
    /// No room or depot exists at the given location.
    NoRoom = 10, exit 10, "Check --room, or create a room with `strongroom init`.";
    /// A room or depot already exists in the directory.
    RoomExists = 11, exit 2, "Use the existing room, or choose another directory with --room.";
    /// The source or room is locked by another process.
    Busy = 12, exit 11, "Wait for the other process to finish, or stop it, then run the command again.";
    /// The key or its passphrase is missing or wrong.
    WrongKey = 13, exit 12, "Check that the key file belongs to this depot, and give its passphrase with --passphrase-file.";
    /// The format is not supported by this release.
    UnknownFormat = 14, exit 24, "Check the path, then compare `strongroom version` with the release that wrote the data and upgrade if it is older.";
    /// Stored data is corrupt or missing.
    Damaged = 15, exit 1, "Run `strongroom verify --read-data`, then replace the files that it lists from an intact copy of the depot.";
    /// The volume is full.
    NoSpace = 16, exit 1, "Free space on the volume, then run the command again; partial writes are ignored.";
    /// An I/O operation on the volume failed.
    VolumeFailed = 17, exit 1, "Check the volume and the kernel log (`dmesg`), then run the command again or restart the daemon; writes to the volume are suspended until then.";
    /// The name or id was not found.
    NotFound = 18, exit 1, "List the valid names with `strongroom snapshots`, `strongroom source ls` or `strongroom ls latest`.";
    /// The name or id is ambiguous.
    Ambiguous = 19, exit 2, "Give a longer id prefix or the full name.";
    /// The depot is ahead of this host's source checkpoint.
    LedgerBehind = 20, exit 1, "Stop any clone of this host that backs up the source, then run `strongroom source readopt NAME` (in a cluster: stop the agent and add --agent DIR).";
    /// The depot's object store is unreachable or timed out.
    DepotUnreachable = 25, exit 1, "Check the depot's URL, region, endpoint and network, then run the command again; data that was already stored is reused.";
    /// The depot's object store denied access, or the bucket does not exist.
    DepotRefused = 26, exit 1, "Check the bucket's name and region, and that the credentials allow list, get, put and delete under the depot's prefix.";
    /// Clock skew exceeds the allowed limit.
    ClockUnsafe = 27, exit 22, "Correct the clock of the affected host and keep it synchronised with NTP; `timedatectl` shows its status.";
    /// There is not enough memory to read a stored value.
    NoMemory = 28, exit 1, "Raise the memory limit of the process, or restore on a machine with more memory.";
    /// The source is unreachable.
    SourceUnreachable = 30, exit 1, "Check the source's URL (`strongroom source ls`), the network, and that the server is running.";
    /// Authentication to the source failed.
    SourceLogin = 31, exit 1, "Check the user name and password, and the server's access rules (pg_hba.conf for PostgreSQL).";
    /// The database user lacks a required privilege.
    SourcePrivilege = 32, exit 1, "Grant the privilege that the message names, for example pg_read_all_data, and BYPASSRLS if row-level security is enabled.";
    /// The source's version is not supported.
    SourceVersion = 33, exit 24, "Use a supported server version, or install client tools (pg_dump) at least as new as the server.";
    /// The backup conflicts with locks on the source.
    SourceLocked = 34, exit 11, "Wait until the migration or other lock holder has finished, then run the command again.";
    /// The source's schema changed during the backup.
    SourceChanged = 35, exit 1, "Run the backup again after the schema migration has finished.";
    /// The connection to the source was lost during the backup.
    SourceLost = 36, exit 1, "Run the backup again; data that was already stored is reused or reclaimed.";
    /// The source contains data that can't be backed up.
    SourceUnsupported = 37, exit 3, "Change the object that the message names in the source, then run the backup again.";
    /// The source returned an unclassified error.
    SourceFailed = 38, exit 1, "Find the reported error in the database server's log, correct its cause, then run the command again.";
    /// The snapshot is stored, but incomplete.
    Incomplete = 39, exit 3, "Run `strongroom show latest` to see what is missing and why; the snapshot is kept and marked incomplete.";
    /// The TLS connection to the source failed.
    SourceTls = 40, exit 1, "Compare the server's TLS settings and certificate with sslmode, sslrootcert, sslcert and sslkey in the URL.";
    /// The source is a standby whose replication lag exceeds the limit.
    SourceBehind = 41, exit 1, "Wait for the standby to catch up, back up its primary instead, or raise standby_behind_s_max in the agent's configuration.";
    /// Connection poolers in transaction mode are not supported.
    PoolerUnsupported = 42, exit 1, "Connect directly to the server's port, or to a pool with pool_mode = session.";
    /// The restore target is not empty.
    TargetNotEmpty = 50, exit 2, "Restore into an empty database, or replace the target with --replace.";
    /// The target rejected the restore, or lacks a prerequisite.
    TargetFailed = 51, exit 1, "Correct the cause that the message names, then restore again; the target is unchanged.";
    /// The restored data does not match the snapshot.
    VerdictFailed = 52, exit 26, "Nothing was restored. Run `strongroom verify --read-data`, then restore into a new database with the source's encoding.";
    /// Verification found corrupt or missing data.
    VerifyFailed = 53, exit 26, "Running depots repair each other: see `strongroom status`. Otherwise replace the files that the findings name from an intact copy, then verify again.";
    /// The records to restore conflict with the target's current data.
    RestoreConflict = 54, exit 1, "Skip the conflicting records with --on-conflict skip, or also restore the records that they reference with --with-references.";
    /// The outcome of the restore is unknown.
    RestoreUnknown = 55, exit 1, "Run the same command again when the target is reachable; it first checks whether the restore was committed.";
    /// The target modified a restored record.
    RestoreAltered = 56, exit 1, "Nothing was restored. Disable the trigger or rule that modifies the record; in MySQL, MariaDB and SQLite, drop it and create it again afterwards. In PostgreSQL you can also restore as a user who may suppress triggers.";
    /// The target changed after the restore was planned.
    RestoreMoved = 57, exit 1, "Nothing was restored. Run the same command again and review the new plan.";
    /// The partial restore exceeds the size limit.
    RestoreTooLarge = 58, exit 1, "Nothing was restored. Select fewer classes or records, or restore the full snapshot into a new database.";
    /// The restore to undo was made to a different target.
    RestoreElsewhere = 59, exit 2, "Run the command again with --to set to the target that the message names.";
    /// The operation was interrupted.
    Interrupted = 60, exit 130, "Run the command again; data that was already stored is reused.";
    /// The audit log failed verification.
    AuditRefuted = 61, exit 26, "Keep this file as evidence, run `strongroom audit export` against another member, and compare the result with checkpoints stored outside the cluster.";
    /// The rows were restored, but some definitions could not be re-created.
    RestoreIncomplete = 62, exit 3, "Correct the cause of each listed difference, then run the SQL shown with it.";
    /// The directory does not contain a coordinator member, agent, depot or identity.
    NoMember = 66, exit 10, "Check the path, and that its volume is mounted. To set up a new host, run `strongroom init` or `strongroom join`.";
    /// The directory for the new member is not empty.
    MemberExists = 67, exit 2, "Start the existing member with `strongroom coordinator run`, or give an empty directory.";
    /// The coordinator member failed to start or stopped with an error.
    MemberEnded = 68, exit 1, "Correct the cause shown in the member's log. If the member is quarantined, remove it with `strongroom coordinator remove` and rejoin from an empty directory.";
    /// No coordinator leader responded before the timeout.
    NoLeader = 69, exit 27, "Check that a majority of the members are running and can reach each other, then run the command again.";
    /// The outcome of the coordinator request is unknown.
    GroupUnknown = 70, exit 1, "Check with the matching `ls` or `show` command before you retry; the request may have been applied, or may still be.";
    /// The coordinator rejected the request.
    GroupRefused = 71, exit 20, "Correct the request as the message describes, or ask an operator with the required role (`strongroom operator ls`).";
    /// The requested run is not allowed to start now.
    RunRefused = 73, exit 20, "Wait for the blackout to end, or override it with `strongroom schedule run NAME --force`; a disabled source must be enabled first.";
    /// The agent process exited during a run.
    RunLost = 74, exit 1, "No action is needed: the run is retried automatically. If this happens often, check the agent's log.";
    /// The snapshot is stored, but not protected as its backup policy requires.
    NotProtected = 77, exit 4, "Run the backup again; it first commits the snapshots that the depot already holds.";
    /// A committed snapshot is missing from the depot.
    SnapshotLost = 78, exit 1, "Restore the missing files from an intact copy of the depot, then run `strongroom doctor`.";
    /// The room's coordinator state is unusable.
    MemberUnusable = 79, exit 1, "Move ROOM/state/coordinator elsewhere; the next command rebuilds it from the depot and this host's state.";
    /// The directory already contains an identity.
    IdentityExists = 83, exit 2, "Nothing was changed. Use the existing identity, or give another directory.";
    /// No recovery plan can be made from the surviving members.
    RecoveryRefused = 87, exit 20, "If a majority of the members survives, start them instead; otherwise give --survivor directories of one cluster, each member once.";
    /// The backup of the coordinator's state is corrupt.
    StateBackupDamaged = 88, exit 1, "Use another state backup; depots store one file per backup in their `states` directory.";
    /// The recovery was not confirmed.
    RecoveryUnconsented = 89, exit 23, "Review the plan, then confirm it by passing its digest to --yes.";
    /// A source has missed its RPO: its newest protected snapshot is older than its backup policy allows.
    PromiseBroken = 90, exit 4, "Correct the cause given in each finding, then start a backup with `strongroom schedule run NAME`.";
    /// The cluster is degraded, but no source has missed its RPO yet.
    Degraded = 91, exit 1, "Take the action given with each finding, then run `strongroom status` again.";
    /// The depot has a gap in a source's snapshot chain.
    ChainGap = 92, exit 1, "Restore the missing manifests from a copy of the depot, then run the backup again; it commits the snapshots after the gap.";
    /// The agent's spool is full, and no depot is accepting uploads.
    SpoolFull = 93, exit 1, "Check the depots with `strongroom status`, or raise spool_bytes_max in the agent's config.toml.";
    /// A hook failed, so no snapshot was taken.
    HookFailed = 94, exit 1, "Run the hook manually as the agent's user and fix it, or remove it from the agent's config.toml (ROOM/agent.toml in a room).";
    /// A surviving member's directory can't be read.
    SurvivorUnread = 98, exit 1, "Correct the permission, open-file limit or disk error that the message names, then run the command again; the member may be intact.";
    /// Strongroom encountered an internal error.
    Internal = 99, exit 1, "This is a bug. Run the command again with -vv, and report the message together with the log.";
    /// The source's agent is not available for the request.
    AgentUnavailable = 100, exit 1, "Start the agent on the source's host, and check its connection with `strongroom status`.";
    /// A notification was not delivered.
    NotificationFailed = 101, exit 1, "Check the URL, and that this host can reach it; change it with `strongroom notify set`.";
    /// A simulated failure would break a backup policy.
    PolicyWouldBreak = 102, exit 26, "Add the standby, depot or copies that the report names, or relax the policy, then run the scenario again.";
    /// A source can't fail over or move.
    FailoverBlocked = 103, exit 1, "Correct the cause that the message names, then run the same command again: it continues where it stopped.";
    /// The snapshot was forgotten.
    Forgotten = 104, exit 1, "Select another snapshot, or bring this one back with `strongroom forget --undo` while it is in the trash.";
    /// A hold, a lock or a guard prevents the deletion.
    DeletionRefused = 105, exit 20, "See what is kept and why with `strongroom forget --plan` and `strongroom hold ls`.";
    /// Not every depot has confirmed the erasure yet.
    ErasurePending = 106, exit 3, "Start the listed depots, or wait for their locks to end; run the same command again to see their confirmations.";
    /// The source's residency policy refuses the place.
    ResidencyRefused = 107, exit 21, "See the rule for each place with `strongroom policy explain SOURCE`, and choose a place that it allows.";
    /// The source's residency policy is locked.
    PolicyLocked = 108, exit 21, "Give the key that signed the lock with --policy-key FILE.";
    /// The restore target belongs to another environment.
    OtherEnvironment = 109, exit 20, "Choose a target in the source's environment, or give --cross-environment, which is recorded in the audit log.";
    /// A key provider is unreachable or timed out.
    KeyProviderUnavailable = 110, exit 1, "Check the provider's address and the network, then run the command again. To decrypt, you can also give another key with --key.";
    /// A key provider denied the request.
    KeyProviderDenied = 111, exit 12, "Check the credentials, and that the key exists, is enabled and may be used by them; `strongroom key ls` lists the other keys.";
    /// A keyring was modified by someone who holds none of its keys.
    KeyringModified = 112, exit 26, "Use another copy of the depot. If there is none, give --trust-keyring together with --expect-root.";
    /// The key can't be revoked, because the remaining keys are not proven to work.
    KeyNeeded = 113, exit 20, "Add another key with `strongroom key add`, and give each remaining key with --key or --prove.";
    /// Not every depot has the new keyring yet.
    KeyChangePending = 114, exit 3, "Start or upgrade the listed depots, and keep the old keys until `strongroom key ls` shows that all depots are current.";
    /// The request needs the approval of a second person.
    ApprovalNeeded = 115, exit 23, "Ask another operator to run `strongroom approve ID`, then run the same command again.";
    /// A valid one-time password is required.
    TotpNeeded = 116, exit 20, "Run the command again with --totp and a new code from your authenticator; enrol one with `strongroom operator totp`.";
    /// The data can't be masked.
    MaskingFailed = 117, exit 2, "Name the personal and secret columns in a profile, and give it with --mask-profile; see docs/guides/masking.md.";
    /// A drill failed.
    DrillFailed = 118, exit 26, "Correct what the failed check names, then run the drill again; `status` reports the failure until it passes.";
    /// The sandbox of a drill can't be started or removed.
    SandboxFailed = 119, exit 1, "Install the database server's programs on this host, or name a target in the playbook; see docs/guides/drills.md.";
    /// A login to the console was refused.
    LoginFailed = 120, exit 20, "Check the user name and password, and that one of the user's groups has a role in the console's configuration.";
    /// A certificate has expired and can't be renewed.
    CertificateExpired = 121, exit 12, "Enrol again with a token: `strongroom operator token NAME` for an operator, `strongroom token --renew NAME` for a host.";
    /// The issuers of some members were not renewed.
    IssuersPending = 122, exit 3, "Start the listed members and run the same command again, or run it on their hosts.";
    /// Some of the selected changes were not reverted.
    RevertIncomplete = 123, exit 3, "Review the listed records. To replace later edits too, run the command again with --on-conflict overwrite.";
    /// A check of a source failed.
    SourceTestFailed = 124, exit 26, "Correct what the failed check names. If the server is set up correctly, send the report to the maintainers of Strongroom.";
    /// Some checks of a source could not run.
    SourceTestIncomplete = 125, exit 3, "Provide what each of those checks needs, then run `strongroom source test NAME` again.";
    /// The server is not set up for continuous protection.
    ContinuousNotReady = 126, exit 1, "Apply each listed setting or grant, then run `strongroom source set NAME --continuous` again.";
    /// The journal does not cover the requested point.
    JournalGap = 127, exit 1, "Choose one of the nearest points that the message names; `strongroom log SOURCE` lists transactions and gaps.";
    /// The journal does not match the source's snapshots.
    JournalMismatch = 128, exit 26, "Restore a snapshot instead; snapshots don't depend on the journal. Check whether a session writes without logging.";
    /// A dump can't be imported.
    DumpUnusable = 129, exit 1, "Use an intact copy of the dump, or leave this file out and run the command again.";
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SR{:04}", self.number())
    }
}

#[cfg(test)]
mod tests {
    use super::Code;

    #[test]
    fn codes_are_ascending_and_unique() {
        assert!(Code::ALL.windows(2).all(|pair| pair[0].number() < pair[1].number()));
    }
}
