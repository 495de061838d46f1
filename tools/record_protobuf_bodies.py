"""Record the protobuf body that kubectl sends for each command in `protobuf_bodies.json`.

kubectl talks to a temporary simulator. The tool leaves each entry's `object`, the expected JSON form, unchanged.
"""

import argparse
import json
import re
import shlex
import subprocess
import sys
import tempfile
from base64 import b64encode
from pathlib import Path

from kube32_sim import Cluster

BODIES = Path(__file__).parents[1] / "tests/unit/apimachinery/serializer/protobuf_bodies.json"


def record_body(kubectl: Path, url: str, command: str) -> bytes:
    """Return the body that a command sends, even if the server rejects it. Raise ValueError if it is not protobuf."""
    with tempfile.TemporaryDirectory() as home:
        Path(home, "data.txt").write_bytes(b"hello\n")  # A command reads this with --from-file.
        words = [str(kubectl.absolute()), f"--server={url}", "-v=10", *shlex.split(command)]
        log = subprocess.run(words, cwd=home, env={"HOME": home}, capture_output=True, text=True, check=False).stderr
    dump = re.search(r'"Request Body" body=<\n((?:\t[0-9a-f]{8}  .*\n)+)', log)
    if dump is None:
        raise ValueError(f"`kubectl {command}` logged no protobuf body. Its log ends with:\n{log[-500:]}")
    return bytes.fromhex("".join(re.findall(r"^\t\w+ ([0-9a-f ]+)\|", dump[1], re.MULTILINE)))


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.record_protobuf_bodies", description=__doc__)
    parser.add_argument("kubectl", type=Path, help="The path of kubectl 1.34 or newer.")
    kubectl = parser.parse_args(arguments).kubectl
    entries = json.loads(BODIES.read_bytes())
    try:
        with Cluster(profile="kubernetes", controllers="none", nodes=0) as cluster:
            for entry in entries:
                entry["body"] = b64encode(record_body(kubectl, cluster.url, entry["command"])).decode()
    except (OSError, ValueError) as error:
        sys.exit(f"error: {error}")
    BODIES.write_bytes(("[\n" + ",\n".join(map(json.dumps, entries)) + "\n]\n").encode())
    print(f"wrote {BODIES}")


if __name__ == "__main__":
    main(sys.argv[1:])
