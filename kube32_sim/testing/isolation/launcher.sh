#!/bin/sh
# Run the script beside the link that leads here. See `_install_script` in wrappers.py.
exec /bin/sh "$0.sh" "$@"
