"""Generates the modules in agenthub/v1 whenever the package is built."""

from pathlib import Path
from tempfile import TemporaryDirectory

from grpc_tools import protoc
from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Stubs(BuildHookInterface):
    def initialize(self, version: str, build_data: dict) -> None:
        package = Path(self.root)
        proto = package.parent.parent / "proto"
        files = sorted(str(file) for file in proto.glob("agenthub/v1/*.proto"))
        target = package / "agenthub/v1"
        target.mkdir(exist_ok=True)
        # Each file is replaced atomically, because an editable installation may be importing it.
        with TemporaryDirectory(dir=package) as staging:
            outputs = [f"--{kind}_out={staging}" for kind in ("python", "pyi", "grpc_python")]
            if protoc.main(["protoc", f"--proto_path={proto}", *outputs, *files]) != 0:
                raise RuntimeError(f"{proto} can't be compiled")
            for stub in Path(staging, "agenthub/v1").iterdir():
                stub.replace(target / stub.name)
        (target / "__init__.py").touch()
