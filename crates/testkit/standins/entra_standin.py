"""A stand-in for the OpenID Connect endpoints of Microsoft Entra ID. Everyone is logged in at once.

It refuses the scope `groups` (AADSTS650053, as reported in docmost/docmost #1701). Its ID tokens have `tid` and `oid`,
and by default neither `groups` nor `roles` (Microsoft, "Configure group claims and app roles in tokens").

Options: `claims` adds claims to the next ID tokens. The client is `backup`, with the secret `secret`, or with the
certificate in the PEM file that the option `certificate` names (Microsoft, "Certificate credentials").
"""

import base64
import hashlib
import json
import subprocess
import tempfile
from urllib.parse import parse_qsl, urlencode

from standin import BASIC, Request, Response, Service, serve

SCOPES = ["openid", "profile", "email", "offline_access"]


def decoded(part: str) -> bytes:
    return base64.urlsafe_b64decode(part + "==")


def is_signed(assertion: str, certificate: str) -> bool:
    """Whether OpenSSL accepts the signature, and the header names the certificate."""
    signed, _, signature = assertion.rpartition(".")
    header = json.loads(decoded(signed.split(".")[0]))
    der = subprocess.check_output(["openssl", "x509", "-in", certificate, "-outform", "DER"])
    with tempfile.NamedTemporaryFile() as file:
        file.write(decoded(signature))
        file.flush()
        options = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:32", "-signature", file.name]
        command = ["openssl", "dgst", "-sha256", "-prverify", certificate, *options]
        verified = subprocess.run(command, input=signed.encode(), capture_output=True, check=False).returncode == 0
    return verified and header["alg"] == "PS256" and decoded(header["x5t#S256"]) == hashlib.sha256(der).digest()


class Entra(Service):
    nonce = ""

    def is_authorized(self, request: Request) -> bool:
        return bool(request.path)

    def handle(self, request: Request) -> Response:
        issuer = f"http://{request.headers['Host']}"
        if request.path == ["authorize"]:
            return self.authorize(request)
        if request.path == ["token"]:
            return self.token(request, issuer)
        endpoints = {"authorization_endpoint": f"{issuer}/authorize", "token_endpoint": f"{issuer}/token"}
        return Response({"issuer": issuer, "scopes_supported": SCOPES, **endpoints})

    def authorize(self, request: Request) -> Response:
        self.nonce, answer = request.get("nonce"), {"code": "code"}
        if unknown := set(request.get("scope").split()) - set(SCOPES):
            answer = {"error": "invalid_client", "error_description": f"AADSTS650053: no scope <{min(unknown)}>"}
        query = urlencode({**answer, "state": request.get("state")})
        return Response(b"", 302, {"Location": f"{request.get('redirect_uri')}?{query}"})

    def token(self, request: Request, issuer: str) -> Response:
        form = dict(parse_qsl(request.body.decode()))
        if assertion := form.get("client_assertion"):
            stated = json.loads(decoded(assertion.split(".")[1]))
            names = [form["client_id"], stated["iss"], stated["sub"], stated["aud"]]
            is_current = stated["nbf"] <= self.clock() < stated["exp"]
            is_ours = names == ["backup", "backup", "backup", f"{issuer}/token"]
            if not (is_ours and is_current and is_signed(assertion, self.options["certificate"])):
                return Response({"error": "invalid_client", "error_description": "AADSTS700027: wrong assertion"}, 401)
        elif request.headers.get("Authorization") != BASIC:
            return Response({"error": "invalid_client", "error_description": "AADSTS7000215: wrong secret"}, 401)
        claims = {"iss": issuer, "aud": "backup", "nonce": self.nonce, "exp": int(self.clock()) + 600}
        claims |= {"tid": "tenant", "oid": "object", **self.options.get("claims", {})}
        payload = base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip("=")
        return Response({"access_token": "token", "id_token": f"e30.{payload}.signature"})


if __name__ == "__main__":
    serve(Entra())
