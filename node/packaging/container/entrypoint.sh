#!/bin/sh
# Runs a program of this image, or else shoal with options (--port 7000), a configuration file or a
# subcommand (create, ping).
case $1 in
    # Files that are mounted from Windows are always executable.
    *.conf) set -- shoal "$@" ;;
    *) [ -x "$(command -v -- "$1")" ] || set -- shoal "$@" ;;
esac
# As in the official Redis image, protected mode is off by default, because a container's ports are
# closed until they are published.
case "$1:$2" in
    *:--version | *:--help) ;;
    shoal: | shoal:--* | redis-server: | redis-server:--*)
        program=$1
        shift
        set -- "$program" --protected-mode no "$@"
        ;;
    shoal:*.conf | redis-server:*.conf)
        # Options override the file, so add none if the file, or one that it includes, may set it.
        if [ -f "$2" ] && ! grep -qiE '^[^#]*(protected-mode|include)[[:space:]]' "$2"; then
            program=$1 file=$2
            shift 2
            set -- "$program" "$file" --protected-mode no "$@"
        fi
        ;;
esac
exec "$@"
