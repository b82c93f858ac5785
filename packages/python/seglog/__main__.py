"""The command ``logtool``, and ``python -m seglog``."""

import os
import signal
import subprocess
import sys

from ._broker import PACKAGED_PROGRAM


def main() -> None:
    """Run the program in this package. SEGLOG_BINARY does not apply, because it may name this command."""
    command = [str(PACKAGED_PROGRAM), *sys.argv[1:]]
    if sys.platform == "win32":  # it has no exec
        signal.signal(signal.SIGINT, lambda *_: None)  # the program gets Ctrl-C too, and decides when to end
        sys.exit(subprocess.call(command))
    os.execv(command[0], command)


if __name__ == "__main__":
    main()
