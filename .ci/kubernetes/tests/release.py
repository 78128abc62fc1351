"""A release of the chart, and a client that writes through its Service."""

import json
import os
import shlex
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

ROOT = Path(__file__).parents[3]
CHART = ROOT / "node/packaging/helm/shoal"
NODES = "--selector app.kubernetes.io/component=node"
DEFAULTS = "image.repository=localhost/shoal,image.pullPolicy=Never,resources.requests.cpu=50m"


class CommandError(Exception):
    pass


def run(command: str, stdin: str = "") -> str:
    result = subprocess.run(shlex.split(command), input=stdin, capture_output=True, text=True)
    if result.returncode != 0:
        raise CommandError(f"{command}\n{result.stdout}{result.stderr}")
    return result.stdout


@contextmanager
def failing(reason: str) -> Iterator[None]:
    """Checks that a command fails with the reason."""
    try:
        yield
    except CommandError as error:
        assert reason in str(error), error
    else:
        raise AssertionError(f"a command has succeeded instead of failing with: {reason}")


def wait_for(what: str, condition: Callable[[], object], pause: float = 2) -> None:
    deadline = time.monotonic() + 600
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(pause)


class Release:
    """The release `shoal`, in a namespace that enforces the restricted Pod Security Standard."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.login: dict[str, Any] = {}
        self.address = ""
        self.acknowledged = 0
        run(f"kubectl create namespace {namespace}")
        run(f"kubectl label namespace {namespace} pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, command: str, stdin: str = "") -> str:
        return run(f"kubectl --namespace {self.namespace} {command}", stdin)

    def get(self, what: str) -> Any:
        return json.loads(self.kubectl(f"get {what} --output json"))

    def helm(self, command: str, wait: str = "--wait --timeout 15m") -> None:
        run(f"helm --namespace {self.namespace} {command} {wait}")

    def install(self, values: str, chart: Path = CHART) -> None:
        self.helm(f"install shoal {chart} --set {DEFAULTS},{values} --set-string image.tag=1")
        self.address = self.get("service shoal")["spec"]["clusterIP"]

    def upgrade(self, values: str) -> None:
        self.helm(f"upgrade shoal {CHART} --reuse-values --set {values}")

    def notes(self) -> str:
        return run(f"helm --namespace {self.namespace} get notes shoal")

    def expect_refusal(self, values: str, reason: str) -> None:
        """Checks that an upgrade fails with the reason, and changes no pod, slot or file."""

        def state() -> object:
            return self.pod_ids(), self.slots(), self.get("configmap shoal")["data"]

        before = state()
        with failing(reason):
            self.upgrade(values)
        assert state() == before

    def create_claim(self, name: str) -> None:
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}}
        self.kubectl("create --filename -", json.dumps(claim | {"spec": spec}))

    def finish_job(self, name: str) -> str:
        """Waits for a Job, and returns whether it has `succeeded` or `failed`."""

        def result() -> str:
            status = self.get(f"job {name}")["status"]
            return next((it for it in ("succeeded", "failed") if status.get(it)), "")

        wait_for(f"the Job {name}", result)
        return result()

    def kill(self, pod: Any) -> None:
        tasks = run("ctr --namespace k8s.io tasks list").splitlines()
        processes = dict(line.split()[:2] for line in tasks)
        container = pod["status"]["containerStatuses"][0]["containerID"].split("/")[-1]
        os.kill(int(processes[container]), signal.SIGKILL)

    def pods(self) -> list[Any]:
        return list(self.get(f"pods {NODES}")["items"])

    def pod_ids(self) -> list[str]:
        return [pod["metadata"]["uid"] for pod in self.pods()]

    def claim_ids(self) -> list[str]:
        return [claim["metadata"]["uid"] for claim in self.get(f"pvc {NODES}")["items"]]

    def connect(self, host: str, port: int, **login: Any) -> redis.Redis:
        options = {"socket_timeout": 30, "socket_connect_timeout": 1} | self.login | login
        return redis.Redis(host, port, protocol=2, retry=Retry(NoBackoff(), 0), **options)

    def proxy(self) -> redis.Redis:
        return self.connect(self.address, 6380)

    def call_each(self, command: str, keys: list[str]) -> list[Any]:
        """Sends one command per key through the proxy, because the keys have different slots."""
        pipeline = self.proxy().pipeline(transaction=False)
        for key in keys:
            pipeline.execute_command(command, key)
        return pipeline.execute()

    def query(self, command: str) -> Any:
        """Returns the unparsed reply of any node that is ready."""
        with self.connect(self.address, 6379, decode_responses=True) as client:
            client.response_callbacks.clear()
            return client.execute_command(*command.split())

    def slots(self) -> list[tuple[int, int, str]]:
        return [(it[0], it[1], it[2][2]) for it in self.query("CLUSTER SLOTS")]

    def autopilot(self) -> dict[str, Any]:
        reply = self.query("CLUSTER AUTOPILOT STATUS")
        return dict(zip(reply[::2], reply[1::2], strict=True))

    def wait_for_layout(self, nodes: int, shards: int) -> None:
        def is_reached() -> bool:
            try:
                info = set(self.query("CLUSTER INFO").split())
                wanted = {f"cluster_known_nodes:{nodes}", f"cluster_size:{shards}"}
                return wanted <= info and self.autopilot()["state"] == "idle"
            except redis.RedisError:
                return False

        wait_for(f"{nodes} nodes in {shards} shards", is_reached)
        wait_for(f"{nodes} pods", lambda: len(self.pods()) == nodes)
        self.kubectl(f"wait pods {NODES} --for condition=Ready --timeout 10m")

    def accepts(self, password: str) -> set[bool]:
        """Returns the results of a login on both client ports of every pod."""

        def log_in(host: str, port: int) -> bool:
            try:
                return bool(self.connect(host, port, password=password).ping())
            except redis.AuthenticationError:
                return False

        return {log_in(it["status"]["podIP"], port) for it in self.pods() for port in (6379, 6380)}

    @contextmanager
    def writing(self, step: str, stays_ready: bool = True) -> Iterator[None]:
        """Writes during a step, and then checks all writes that were ever acknowledged."""
        start, stop, waits, errors = time.monotonic(), threading.Event(), [0.0], set()

        def write() -> None:
            client, since = self.proxy(), time.monotonic()
            while not stop.wait(0.02):
                try:
                    client.set(f"write:{self.acknowledged}", self.acknowledged)
                except redis.RedisError as error:
                    errors.add(str(error))
                    client = self.proxy()
                else:
                    self.acknowledged += 1
                    waits.append(time.monotonic() - since)
                    since = time.monotonic()

        watch = f"kubectl --namespace {self.namespace} get endpointslices --watch --no-headers"
        watch += " --selector kubernetes.io/service-name=shoal"
        watch += " --output custom-columns=:endpoints[*].conditions.ready"
        endpoints = subprocess.Popen(watch.split(), stdout=subprocess.PIPE, text=True)
        writer = threading.Thread(target=write)
        writer.start()
        try:
            yield
            enough = self.acknowledged + 50
            wait_for("further writes", lambda: self.acknowledged > enough)
        finally:
            stop.set()
            writer.join()
            endpoints.terminate()
        states = endpoints.communicate()[0].splitlines()
        assert states and (not stays_ready or all("true" in it for it in states)), states
        values = self.call_each("GET", [f"write:{it}" for it in range(self.acknowledged)])
        lost = [number for number, value in enumerate(values) if value != b"%d" % number]
        assert not lost, f"lost writes: {lost}"
        print(
            f"{self.namespace}: {step}: {time.monotonic() - start:.0f} s, {len(waits) - 1} writes,"
            f" longest wait {max(waits):.2f} s, errors: {sorted(errors)}"
        )
