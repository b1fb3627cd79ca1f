"""Type-checks statements against the crates that Cargo has built."""

import json
import re
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

HEADER = "#![allow(warnings)] fn any<T>() -> T { loop {} }"


@dataclass(frozen=True)
class Build:
    """The compiled libraries of a workspace and of its dependencies."""

    own: dict[str, Path]
    dependencies: dict[str, list[Path]]

    @classmethod
    def of(cls, checkout: Path, *command: str) -> Build:
        """Runs a Cargo command on the whole workspace, and collects its libraries."""
        cargo = ["cargo", *command, "--workspace", "--locked", "--quiet", "--message-format=json-render-diagnostics"]
        output = subprocess.run(cargo, cwd=checkout, check=True, stdout=subprocess.PIPE, text=True).stdout
        own, dependencies = {}, defaultdict(list)
        for message in map(json.loads, output.splitlines()):
            is_artifact = message["reason"] == "compiler-artifact" and not message["profile"]["test"]
            if is_artifact and {"lib", "proc-macro"} & set(message["target"]["kind"]):
                name, files = message["target"]["name"], [Path(file) for file in message["filenames"]]
                file = next((file for file in files if file.suffix == ".rmeta"), files[0])
                if "proc-macro" in message["target"]["kind"] and file.suffix == ".rmeta":
                    continue
                if message["package_id"].startswith("path+"):
                    own[name] = file
                else:
                    dependencies[name].append(file)
        return cls(own, dependencies)

    def options(self, source: str) -> list[str]:
        """The options with which rustc finds the crates that a program names."""
        named = set(re.findall(r"\b(?<!:)(\w+)::", source))
        libraries = {name: self.linked(files) for name, files in self.dependencies.items() if name in named} | self.own
        directories = {file.parent for files in self.dependencies.values() for file in files}
        directories |= {file.parent for file in self.own.values()}
        return [*(f"-Ldependency={it}" for it in directories), *(f"--extern={n}={it}" for n, it in libraries.items())]

    def linked(self, files: list[Path]) -> Path:
        """Of several builds of one crate, the one that most of our crates use. Their metadata has its file's suffix."""
        if len(files) == 1:
            return files[0]
        metadata = [file.read_bytes() for file in self.own.values()]
        return max(files, key=lambda file: sum(file.stem.rpartition("-")[2].encode() in it for it in metadata))


def failures(statements: list[str], build: Build) -> dict[str, str]:
    """The statements that do not compile, each with the compiler's message."""
    found: dict[str, str] = {}
    # Unresolved names hide type errors, so it takes several rounds.
    while errors := first_failures([statement for statement in statements if statement not in found], build):
        found |= errors
    return found


def first_failures(statements: list[str], build: Build) -> dict[str, str]:
    source = "\n".join([HEADER, *statements])
    with TemporaryDirectory() as directory:
        Path(directory, "api.rs").write_text(source, encoding="utf-8")
        options = ["--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=json"]
        command = ["rustc", "api.rs", *options, *build.options(source)]
        ran = subprocess.run(command, cwd=directory, check=False, capture_output=True, text=True)
    errors: dict[str, str] = {}
    for message in (json.loads(line) for line in ran.stderr.splitlines() if line.startswith("{")):
        for span in message["spans"] if message["level"] == "error" else []:
            if span["is_primary"] and span["file_name"] == "api.rs" and span["line_start"] > 1:
                errors.setdefault(statements[span["line_start"] - 2], message["message"])
    if ran.returncode and not errors:
        raise RuntimeError(f"rustc failed without naming a statement:\n{ran.stderr}")
    return errors
