"""NetBox's configuration, and its demo data before and after the upgrade to the installed release."""

import os
from contextlib import ExitStack
from importlib.metadata import version
from pathlib import Path

from harness import CACHE, Postgres, Redis, run, temporary_directory

DATABASE = "netbox"
OWNER = "netbox"


def configure(stack: ExitStack, postgres: Postgres, redis: Redis) -> None:
    """Directs NetBox, in this process and its children, at the private servers."""
    database = {"NAME": DATABASE, "USER": OWNER, "HOST": "127.0.0.1", "PORT": postgres.port, "CONN_MAX_AGE": None}
    queue = {"HOST": "127.0.0.1", "PORT": redis.port}
    settings = {
        "ALLOWED_HOSTS": ["127.0.0.1"],
        "DATABASES": {"default": database},
        "REDIS": {"tasks": queue | {"DATABASE": 0}, "caching": queue | {"DATABASE": 1}},
        "SECRET_KEY": "only-for-this-test-" * 3,
        "API_TOKEN_PEPPERS": {1: "only-for-this-test-" * 3},
        "CENSUS_REPORTING_ENABLED": False,
        "COPILOT_ENABLED": False,
        "ISOLATED_DEPLOYMENT": True,
        "RELEASE_CHECK_URL": None,
    }
    root = temporary_directory(stack)
    (root / "conf").mkdir()
    (root / "conf/configuration.py").write_text("".join(f"{name} = {value!r}\n" for name, value in settings.items()))
    os.environ.update(NETBOX_ROOT=str(root), DJANGO_SETTINGS_MODULE="netbox.settings")


def load_corpus(postgres: Postgres, database: str) -> None:
    """Creates a database with the demo data of NetBox 4.1."""
    corpus = Path(os.environ["STRONGROOM_CORPORA"]) / "netbox-demo-4.1.sql.zst"
    postgres.create_database(database, OWNER)
    postgres.sql(database, run("zstd", "--decompress", "--stdout", corpus).stdout)


def load_migrated_corpus(postgres: Postgres) -> None:
    """Creates NetBox's database with the upgraded demo data. The migrations take minutes, so the result is cached."""
    dump = CACHE / f"netbox-demo-{version('netbox')}.sql"
    if not dump.exists():
        load_corpus(postgres, DATABASE)
        run("netbox", "migrate", "--no-input")
        partial = dump.with_suffix(f".{os.getpid()}")
        run(postgres.programs / "pg_dump", "--file", partial, postgres.url(DATABASE))
        partial.rename(dump)
    postgres.create_database(DATABASE, OWNER)
    postgres.sql(DATABASE, dump.read_bytes().decode())
