"""The jobs of `sdks/generate.py`. Each has `files()`, which returns the texts by their paths."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
