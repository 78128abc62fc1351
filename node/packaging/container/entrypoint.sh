#!/bin/sh
# Runs a program of this image, or else shoal with options (--port 7000), a configuration file or a
# subcommand (create, ping).
case $1 in
    # Files that are mounted from Windows are always executable.
    *.conf) set -- shoal "$@" ;;
    *) [ -x "$(command -v -- "$1")" ] || set -- shoal "$@" ;;
esac
exec "$@"
