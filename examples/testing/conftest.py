"""Let test_kubelet_script.py import the script that it tests, which is in the parent directory."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
