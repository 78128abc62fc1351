#!/usr/bin/env python3
"""Stands in for systemctl on one machine of machines.sh.

It runs the real unit files, and honors their user, directories, environment and readiness
notification. It never restarts a service, so that a crash fails the check.
"""

import configparser
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

STATE = Path("/run/units")
PATIENCE_SECONDS = 300


def start(unit: str) -> None:
    if (STATE / f"{unit}.pid").exists():
        return
    name, at, instance = unit.partition("@")
    parser = configparser.ConfigParser(interpolation=None)
    text = Path(f"/etc/systemd/system/{name}{at}.service").read_text()
    parser.read_string(text.replace("%i", instance))
    service = parser["Service"]
    user = service.get("User", "root")
    if directory := service.get("StateDirectory"):
        Path("/var/lib", directory).mkdir(exist_ok=True)
        shutil.chown(Path("/var/lib", directory), user)
    address = f"@{unit}"
    environment = {"NOTIFY_SOCKET": address}
    if "User" in service:
        environment["HOME"] = os.path.expanduser(f"~{user}")
    if file := service.get("EnvironmentFile"):
        for line in Path(file).read_text().splitlines():
            variable, _, value = line.partition("=")
            environment[variable] = value
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications,
        open(f"/var/log/shoal/{unit}.journal.log", "a") as journal,
    ):
        notifications.bind(address.replace("@", "\0", 1))
        notifications.settimeout(PATIENCE_SECONDS)
        process = subprocess.Popen(
            service["ExecStart"].split(),
            user=user,
            cwd="/",
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=journal,
            stderr=journal,
            start_new_session=True,
        )
        (STATE / f"{unit}.pid").write_text(str(process.pid))
        block = service.get("Type") == "notify"
        while block and b"READY=1" not in notifications.recv(4096):
            pass


def stop(unit: str) -> None:
    file = STATE / f"{unit}.pid"
    if not file.exists():
        return
    pid = int(file.read_text())
    file.unlink()
    try:
        process = os.pidfd_open(pid)
    except ProcessLookupError:
        return
    signal.pidfd_send_signal(process, signal.SIGTERM)
    if not select.select([process], [], [], PATIENCE_SECONDS)[0]:
        sys.exit(f"{unit} does not stop")


match sys.argv[1:]:
    case ["start", unit]:
        start(unit)
    case ["stop", unit]:
        stop(unit)
    case ["restart", unit]:
        stop(unit)
        start(unit)
    case ["enable", "--now", unit]:
        (STATE / f"{unit}.enabled").touch()
        start(unit)
    case ["disable", "--now", unit]:
        (STATE / f"{unit}.enabled").unlink(missing_ok=True)
        stop(unit)
    case ["reboot"]:
        for running in STATE.glob("*.pid"):
            stop(running.stem)
        for enabled in STATE.glob("*.enabled"):
            start(enabled.stem)
    case arguments:
        sys.exit(f"The stand-in for systemctl does not support {arguments}")
