"""Arguments of `kube32-sim completion`."""

from kube32_sim.cli.arguments.parser import Commands, add_command

SHELLS = ("bash", "zsh", "fish", "powershell")


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "completion",
        "Print a shell completion script",
        usage="SHELL",
        details=["For the current bash session, run `source <(%(prog)s bash)`."],
        examples={
            "Install for bash-completion": "bash > ~/.local/share/bash-completion/completions/kube32-sim",
            "Install for zsh (add the directory to $fpath before compinit)": "zsh > ~/.zfunc/_kube32-sim",
            "Install for fish": "fish > ~/.config/fish/completions/kube32-sim.fish",
        },
    )
    parser.add_argument("shell", choices=SHELLS, metavar="SHELL", help=f"One of {', '.join(SHELLS)}.")
