"""Starts etcd, kube-apiserver and the workload controllers on loopback."""

import json
import secrets
import ssl
import subprocess
import time
import urllib.request

SERVER = "https://127.0.0.1:6443"
ETCD = "http://127.0.0.1:2379"
NAMESPACE = "cmdb"
TIMEOUT_S = 300


def wait_for(what, condition):
    """Returns the first true result of `condition`. A connection error counts as false."""
    deadline = time.monotonic() + TIMEOUT_S
    error = None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except OSError as caught:
            error = caught
        time.sleep(0.5)
    raise AssertionError(f"timed out waiting for {what}; last error: {error}")


class ControlPlane:
    def __init__(self, directory, logs):
        directory.mkdir()
        self.directory = directory
        self.logs = logs
        self.token = secrets.token_hex(16)
        self.certificate = directory / "certs/apiserver.crt"
        self.kubeconfig = directory / "kubeconfig"
        (directory / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", directory / "accounts.key", "2048"], check=True)
        self.write_kubeconfig()
        self.start("etcd", f"--data-dir=etcd --listen-client-urls={ETCD} --advertise-client-urls={ETCD}")
        self.start(
            "kube-apiserver",
            f"--etcd-servers={ETCD} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --cert-dir=certs "
            "--endpoint-reconciler-type=none --service-cluster-ip-range=10.0.0.0/24 --token-auth-file=tokens.csv "
            "--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key "
            f"--service-account-issuer={SERVER} --authorization-mode=RBAC --disable-admission-plugins=ServiceAccount",
        )
        wait_for("kube-apiserver", lambda: self.request("/readyz") == b"ok")
        self.start(
            "kube-controller-manager",
            "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 "
            "--controllers=statefulset,deployment,replicaset,disruption,pvc-protection",
        )

    def write_kubeconfig(self):
        cluster = {"server": SERVER, "certificate-authority": str(self.certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))
        self.kubeconfig.chmod(0o600)

    def start(self, program, options):
        with (self.logs / f"{program}.log").open("w") as log:
            subprocess.Popen([program, *options.split()], cwd=self.directory, stdout=log, stderr=log)

    def request(self, path, patch=None):
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json"}
        body = json.dumps(patch).encode() if patch else None
        request = urllib.request.Request(SERVER + path, body, headers, method="PATCH" if patch else "GET")
        context = ssl.create_default_context(cafile=self.certificate)
        with urllib.request.urlopen(request, context=context, timeout=60) as response:
            return response.read()

    def objects(self, kind, group="api/v1"):
        """Returns the objects of a kind in the test's namespace, by name."""
        items = json.loads(self.request(f"/{group}/namespaces/{NAMESPACE}/{kind}"))["items"]
        return {item["metadata"]["name"]: item for item in items}
