"""A stand-in for the TokenReview API of Kubernetes, with which Vault checks the token of a service account.

GET /token/NAME issues a token for a service account in the namespace `default`.
"""

import base64
import json

from standin import Json, Request, Response, Service, serve


class TokenReviews(Service):
    def __init__(self) -> None:
        super().__init__()
        self.accounts: dict[str, str] = {}

    def is_authorized(self, request: Request) -> bool:
        return True

    def handle(self, request: Request) -> Response:
        if request.path[0] == "token":
            return Response(self.issue(request.path[1]).encode())
        name = self.accounts.get(request.json()["spec"]["token"])
        user = {"username": f"system:serviceaccount:default:{name}", "uid": name}
        status: Json = {"authenticated": True, "user": user} if name else {"authenticated": False}
        return Response({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "status": status}, 201)

    def issue(self, name: str) -> str:
        account = {"namespace": "default", "serviceaccount": {"name": name, "uid": name}}
        parts = [{"alg": "RS256"}, {"iss": "kubernetes/serviceaccount", "kubernetes.io": account}, "signature"]
        token = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=") for part in parts)
        self.accounts[token] = name
        return token


if __name__ == "__main__":
    serve(TokenReviews())
