"""NetBox's own migrations, from the demo data of 4.1 to the installed release, under continuous protection."""

import itertools
import threading
import unittest
from contextlib import ExitStack

from harness import Postgres, Redis, Room, differences, run
from netbox_tests.installation import DATABASE, OWNER, configure, load_corpus

WRITE = "BEGIN; UPDATE dcim_site SET comments = 'write {}' WHERE id = 1; SELECT pg_current_xact_id(); COMMIT"


class Migrations(unittest.TestCase):
    def test_the_upgrade_succeeds_and_the_state_before_it_is_restored(self) -> None:
        with ExitStack() as stack:
            postgres = Postgres(stack)
            configure(stack, postgres, Redis(stack))
            load_corpus(postgres, DATABASE)
            room = Room(stack)
            # The profile would leave sessions and caches out.
            room.run("source", "add", "netbox", postgres.url(DATABASE), "--profile", "none")
            room.follow(stack, "netbox")

            # The writer runs while Django loads its migrations.
            starting = threading.Event()
            last_write: list[int] = []

            def write() -> None:
                for number in itertools.count():
                    last_write[:] = [int(postgres.sql(DATABASE, WRITE.format(number), OWNER))]
                    if starting.wait(0.1):
                        return

            writer = threading.Thread(target=write)
            writer.start()
            try:
                run("netbox", "showmigrations", "--plan")
            finally:
                starting.set()
                writer.join()
            before = postgres.tables(DATABASE)
            run("netbox", "migrate", "--no-input")
            room.wait_for_journal()

            log = room.summary("log", "netbox", "--limit", "100000")["transactions"]
            first = next(it for it in log if int(it["id"]) > last_write[0])
            self.assertTrue(first.get("changes_catalog") or first.get("opens_gap"), first)
            room.run("restore", "netbox", "--before", first["id"], "--to", postgres.url("before"))
            self.assertEqual(differences(before, postgres.tables("before"), lambda _table, _column: False), [])
