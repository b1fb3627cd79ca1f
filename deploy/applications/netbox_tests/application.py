"""Runs NetBox in this process, and calls its REST API on loopback."""

import gc
import json
import threading
from contextlib import ExitStack
from http.client import HTTPConnection
from importlib import import_module
from typing import Any
from wsgiref.simple_server import WSGIRequestHandler, make_server

from harness import Postgres, Tables

from netbox_tests.installation import DATABASE, OWNER

TOKEN = "0" * 40
# What a user would search for, best first.
NAME_FIELDS = ("name", "model", "cid", "ssid", "username", "address", "prefix", "start_address", "mac_address", "asn")
OTHER_NAMES = {"dcim.cable": "label", "dcim.rackreservation": "description", "users.token": "description"}


def model(label: str) -> Any:
    return import_module("django.apps").apps.get_model(label)


def api_path(kind: Any, key: int) -> str:
    view = import_module("utilities.views").get_viewname(kind, "detail", rest_api=True)
    return str(import_module("django.urls").reverse(view, args=[key]))


def search_text(instance: Any) -> str:
    """An object's name, or else its id."""
    fields = {field.name for field in instance._meta.fields}
    name = next(it for it in (OTHER_NAMES.get(instance._meta.label_lower, ""), *NAME_FIELDS, "id") if it in fields)
    return str(getattr(instance, name))


def deletable_kinds() -> list[Any]:
    """Every model whose objects the REST API can delete."""
    urls = import_module("django.urls")
    kinds = []
    for kind in import_module("django.apps").apps.get_models():
        try:
            view = urls.resolve(api_path(kind, 1)).func
        except urls.NoReverseMatch:
            continue
        if "delete" in view.actions:
            kinds.append(kind)
    return sorted(kinds, key=lambda kind: kind._meta.label_lower)


def create_api_user(name: str = "api-client", token: str = TOKEN) -> None:
    user = model("users.user").objects.create(username=name, is_superuser=True)
    model("users.token").objects.create(user=user, version=1, token=token)


class _QuietHandler(WSGIRequestHandler):
    def log_message(self, format: str, *args: Any) -> None:
        """Requests are not logged."""


class NetBox:
    """The running application. `installation.configure` must have been called."""

    def __init__(self, stack: ExitStack, postgres: Postgres) -> None:
        self.postgres = postgres
        application = import_module("netbox.wsgi").application
        server = stack.enter_context(make_server("127.0.0.1", 0, application, handler_class=_QuietHandler))
        self.port = server.server_port
        # Both threads take turns on one connection, so that it can be closed before a database is copied.
        connections = import_module("django.db").connections
        self.connection = connections["default"]
        self.connection.inc_thread_sharing()
        stack.callback(self.connection.close)

        def serve() -> None:
            connections["default"] = self.connection
            server.serve_forever()

        threading.Thread(target=serve, daemon=True).start()
        stack.callback(server.shutdown)
        # Otherwise the garbage collector keeps scanning NetBox's classes.
        deletable_kinds()
        gc.freeze()

    def query(self, statement: str) -> list[Any]:
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor) if cursor.description else []

    def tables(self) -> Tables:
        """Like `Postgres.tables`, but faster, because this connection has the catalog cached."""
        select = "SELECT '{0}', coalesce(json_agg(t.*), '[]') FROM {0} t"
        return dict(self.query(" UNION ALL ".join(map(select.format, self.connection.introspection.table_names()))))

    def empty(self) -> None:
        """Removes all objects, and creates the user of the API."""
        names = set(self.connection.introspection.table_names())
        emptied = names - {"core_objecttype", "django_content_type", "django_migrations"}
        self.postgres.sql(DATABASE, f"TRUNCATE {', '.join(emptied)} RESTART IDENTITY")
        create_api_user()

    def save_as(self, database: str) -> None:
        self.connection.close()
        self.postgres.create_database(database, OWNER, DATABASE)

    def reset_to(self, database: str) -> None:
        self.connection.close()
        self.postgres.create_database(DATABASE, OWNER, database)

    def request(self, method: str, path: str, body: object = None, token: str = TOKEN) -> Any:
        """Returns the decoded answer. An HTTP error raises an AssertionError."""
        client = HTTPConnection("127.0.0.1", self.port)
        headers = {"Authorization": f"Token {token}", "Content-Type": "application/json", "Accept": "application/json"}
        client.request(method, path, None if body is None else json.dumps(body), headers)
        with client.getresponse() as response:
            # The server closes the socket when it has finished with the database connection.
            answer = response.fp.read().decode()
        assert response.status < 300, f"{method} {path}: HTTP {response.status}: {answer[:500]}"
        return json.loads(answer or "null")

    def view(self, instance: Any) -> Any:
        return self.request("GET", api_path(type(instance), instance.pk))

    def delete(self, *instances: Any) -> None:
        """Deletes objects in order, except those that an earlier deletion has taken along."""
        for instance in instances:
            if type(instance).objects.filter(pk=instance.pk).exists():
                self.request("DELETE", api_path(type(instance), instance.pk))
