"""Writes the fuzz corpus into a directory: `seeds/` for all targets, and one subdirectory for each target.

The seeds are the vectors in docs/spec, one coordinator request of each kind, and the files of
fuzz/seeds/ and fuzz/found/. The inputs of single targets were kept from guided runs, in fuzz/corpus.tar.xz.
"""

import argparse
import re
import tarfile
from collections.abc import Iterator
from pathlib import Path

FUZZ = Path(__file__).resolve().parent
ROOT = FUZZ.parent


def format_vectors() -> Iterator[tuple[str, bytes]]:
    pages = ("repository-format.md", "journal.md")
    text = "".join((ROOT / "docs/spec" / page).read_text(encoding="utf-8") for page in pages)
    blocks = re.findall(r"^```vector (\S+)\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    rows = re.findall(r"^\| ([\w -]+) \| `([0-9a-f]+)` \|", text, re.MULTILINE)
    for name, body in blocks + rows:
        digits = "".join(body.split())
        is_hex = re.fullmatch(r"(?:[0-9a-f]{2})+", digits)
        yield name.replace(" ", "-"), bytes.fromhex(digits) if is_hex else body.encode()


def coordinator_requests() -> Iterator[tuple[str, bytes]]:
    for line in (ROOT / "coordinator/src/state/golden/requests.txt").read_text(encoding="utf-8").splitlines():
        kind, digits = line.split()
        request = bytes.fromhex(digits)
        yield f"request-{kind}", request
        yield f"requests-{kind}", len(request).to_bytes(2, "little") + request


def committed_seeds() -> Iterator[tuple[str, bytes]]:
    for path in [*(FUZZ / "found").iterdir(), *(FUZZ / "seeds").iterdir()]:
        yield path.name, path.read_bytes()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    directory: Path = parser.parse_args().directory
    (directory / "seeds").mkdir(parents=True, exist_ok=True)
    for name, content in [*format_vectors(), *coordinator_requests(), *committed_seeds()]:
        (directory / "seeds" / name).write_bytes(content)
    with tarfile.open(FUZZ / "corpus.tar.xz") as archive:
        archive.extractall(directory)


if __name__ == "__main__":
    main()
