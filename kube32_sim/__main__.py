"""Entry point for `python -m kube32_sim`."""

from kube32_sim.cli.main import main

if __name__ == "__main__":
    main()
