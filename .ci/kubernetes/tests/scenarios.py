"""Changes releases of the chart under checked writes. Prints the waits, but does not judge them."""

import base64
import os
import signal
import sys
import tempfile
import time
from http.client import HTTPConnection

from release import NODES, CommandError, Release, run, wait_for

OLD_SECRET, NEW_SECRET = "old-secret-0123456789", "new-secret-0123456789"


def check_secret(release: Release, valid: str, revoked: str) -> None:
    call = "exec shoal-0 -- env SHOAL_CLUSTER_SECRET={} shoal ping {}"
    for pod in release.pods():
        release.kubectl(call.format(valid, pod["status"]["podIP"]))
        try:
            release.kubectl(call.format(revoked, pod["status"]["podIP"]))
        except CommandError as error:
            assert "WRONGPASS" in str(error), error
        else:
            raise AssertionError("a node accepts the revoked secret")


def synchronous(release: Release) -> None:
    release.login["password"] = "first"
    release.install(
        f"syncReplication.enabled=true,auth.password=first,auth.clusterSecret={OLD_SECRET},"
        "autopilot.shards=auto"
    )
    release.wait_for_layout(6, 2)
    pods = release.pod_ids()
    with release.writing("grow from 6 to 9 pods"):
        release.upgrade("nodes=9")
        release.wait_for_layout(9, 3)
    with release.writing("roll back to 6 pods"):
        release.helm("rollback shoal")
        release.wait_for_layout(6, 2)
    assert release.pod_ids() == pods and release.autopilot()["shards"] == "auto"

    with release.writing("change the password and the secret"):
        release.upgrade(
            f"auth.password=second,auth.previousPassword=first,auth.clusterSecret={NEW_SECRET}"
        )
    assert release.accepts("first") == release.accepts("second") == {True}
    check_secret(release, NEW_SECRET, OLD_SECRET)
    release.login["password"] = "second"
    with release.writing("revoke the old password"):
        release.upgrade("auth.previousPassword=")
    assert release.accepts("first") == {False}

    with release.writing("delete a pod with its volume"):
        release.kubectl("delete pvc data-shoal-1 --wait=false")
        release.kubectl("delete pod shoal-1")
        wait_for("the new pod", lambda: len(release.pods()) == 6)
        release.kubectl("wait pod shoal-1 --for condition=PodScheduled --timeout 10m")
        start = time.monotonic()
        release.kubectl("wait pod shoal-1 --for condition=Ready --timeout 10m")
        print(f"the empty pod is ready {time.monotonic() - start:.0f} s after it was scheduled")
        release.wait_for_layout(6, 2)

    with release.writing("kill all pods", stays_ready=False):
        tasks = run("ctr --namespace k8s.io tasks list").splitlines()
        processes = dict(line.split()[:2] for line in tasks)
        for pod in release.pods():
            container = pod["status"]["containerStatuses"][0]["containerID"].split("/")[-1]
            os.kill(int(processes[container]), signal.SIGKILL)
        release.kubectl(f"delete pods {NODES} --grace-period 1")
        release.wait_for_layout(6, 2)

    with release.writing("upgrade the image"):
        release.upgrade("founders=false --set-string image.tag=2")
        release.wait_for_layout(6, 2)


def limits(release: Release) -> None:
    release.install(
        "nodes=4,resources.limits.memory=128Mi,hook.patienceSeconds=15,preStopSeconds=2,"
        "networkPolicy.enabled=true,serviceAccount.create=true,backup.enabled=true,"
        "autopilot.shards=auto"
    )
    release.login["password"] = base64.b64decode(release.get("secret shoal")["data"]["password"])
    release.wait_for_layout(4, 2)
    assert f"maxmemory_rss:{128 << 20}" in release.query("INFO memory")
    client, keys = release.proxy(), [f"large:{it}" for it in range(1000)]
    for key in keys:
        client.set(key, bytes(100_000))

    with release.writing("refuse what does not fit"):
        release.expect_refusal("nodes=3", "does not fit")
        assert release.autopilot()["shards"] == "auto"
        release.expect_refusal("maxmemory=30mb", "leave room for")
        release.expect_refusal("resources.limits.memory=64Mi", "leave room for")
        release.expect_refusal("resources.limits.memory=5e7", "leave room for")
        values = "syncReplication.enabled=true,syncReplication.minReplicas=2"
        release.expect_refusal(values, "has 1 replica")
    assert client.delete(*keys) == len(keys)

    with release.writing("change the autopilot's options"):
        pods = release.pod_ids()
        release.query("CLUSTER CONFIG-SET cluster-autopilot-balance memory")
        release.upgrade(
            "autopilot.grace=300,autopilot.shards=1,autopilot.replicas=3,hook.patienceSeconds=90"
        )
        release.wait_for_layout(4, 1)
        status = release.autopilot()
        assert "{grace} {replicas} {balance}".format(**status) == "300 3 memory"
        assert release.pod_ids() == pods
    with release.writing("lower maxmemory, and turn on synchronous replication"):
        client.config_set("maxmemory", "80mb")
        release.upgrade("maxmemory=50mb,syncReplication.enabled=true")
        assert release.query("CONFIG GET maxmemory")[1] == str(50 << 20)
        assert "sync_replication:yes" in release.query("INFO replication")
    release.kubectl("create job backup --from cronjob/shoal-backup")
    release.kubectl("wait job backup --for condition=Complete --timeout 10m")


def secrets(release: Release) -> None:
    for name, secret in ("first", OLD_SECRET), ("second", NEW_SECRET):
        release.kubectl(
            f"create secret generic {name} --from-literal password={name}"
            f" --from-literal cluster-secret={secret}"
        )
    release.login["password"] = "first"
    release.install("nodes=3,auth.existingSecret=first,preStopSeconds=2")
    release.wait_for_layout(3, 1)
    assert "cluster_unsharded_databases:0-15" in release.query("CLUSTER INFO")
    with release.writing("name another Secret after an interrupted attempt"):
        # The state after a hook whose upgrade was never applied, and after a restart.
        call = "exec shoal-0 -- shoal call :6379 --yes CONFIG SET cluster-auth-other-secret"
        release.kubectl(f"{call} {NEW_SECRET}")
        release.kubectl(f"{call} {OLD_SECRET} cluster-auth-secret {NEW_SECRET}")
        release.kubectl("delete pod shoal-1")
        wait_for("the new pod", lambda: len(release.pods()) == 3)
        release.kubectl("wait pod shoal-1 --for jsonpath={.status.phase}=Running --timeout 10m")
        release.upgrade("auth.existingSecret=second")
        release.login["password"] = "second"
    assert release.accepts("first") == {False}
    check_secret(release, NEW_SECRET, OLD_SECRET)

    edit = 'patch secret second --patch {"stringData":{"cluster-secret":"%s"}}'
    release.kubectl(edit % OLD_SECRET)
    release.expect_refusal("founders=false", "another cluster secret")
    release.kubectl(edit % NEW_SECRET)

    with tempfile.TemporaryDirectory() as files:
        run(
            f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=shoal -keyout {files}/tls.key"
            f" -out {files}/tls.crt -addext subjectAltName=IP:{release.address}"
        )
        release.kubectl(
            f"create secret generic tls --from-file {files} --from-file ca.crt={files}/tls.crt"
        )
        release.expect_refusal("tls.existingSecret=tls", "must restart together")
        with release.writing("turn on TLS", stays_ready=False):
            release.kubectl("scale statefulset shoal --replicas 0")
            wait_for("all pods to stop", lambda: not release.pods())
            release.login |= {"ssl": True, "ssl_ca_certs": f"{files}/tls.crt"}
            release.upgrade("tls.existingSecret=tls --force-conflicts")
            release.wait_for_layout(3, 1)
        release.upgrade("autopilot.grace=300")
        assert str(release.autopilot()["grace"]) == "300"


def standby(release: Release) -> None:
    with tempfile.NamedTemporaryFile("w") as claim:
        claim.write(
            "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: archive}\n"
            "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n"
        )
        claim.flush()
        release.kubectl(f"create --filename {claim.name}")
    release.login["password"] = "first"
    values = "nodes=3,auth.password=first,{0}.enabled=true,{0}.existingClaim=archive"
    release.install(values.format("archive"))
    release.wait_for_layout(3, 1)
    with release.writing("refuse to turn a cluster into a standby"):
        release.expect_refusal(values.format("standby") + ",archive.enabled=false", "cannot become")
    written = time.monotonic()

    def is_archived() -> bool:
        address = release.get("endpoints shoal-archive")["subsets"][0]["addresses"][0]["ip"]
        connection, age = HTTPConnection(address, 9121, timeout=30), time.monotonic() - written
        try:
            connection.request("GET", "/metrics")
            page = connection.getresponse().read().decode()
        except OSError:
            return False
        lag = float(page.split("\nshoal_archive_lag_seconds ")[1].split()[0])
        return lag + 2 < age and "restorable" in release.kubectl("logs deploy/shoal-archive")

    wait_for("the archive to have all writes", is_archived)
    release.helm("uninstall shoal")
    release.kubectl(f"delete pvc {NODES}")

    release.install(values.format("standby"))
    release.wait_for_layout(3, 1)
    keys = [f"write:{it}" for it in range(release.acknowledged)]
    wait_for("the standby to have all writes", lambda: all(release.proxy().mget(keys)))
    assert "standby:1" in release.query("INFO replication")
    release.expect_refusal("standby.enabled=false", "Promote the standby first")
    release.kubectl("exec deploy/shoal-standby -- bash /etc/shoal/follow.sh promote")
    with release.writing("restart the nodes and the follower after the promotion"):
        release.upgrade("founders=false --set-string image.tag=2")
        wait_for("the follower", lambda: "promoted" in release.kubectl("logs deploy/shoal-standby"))
    with release.writing("remove the follower"):
        pods = release.pod_ids()
        release.upgrade("standby.enabled=false")
        assert release.pod_ids() == pods


def main() -> None:
    scenarios = {it.__name__: it for it in (synchronous, limits, secrets, standby)}
    for name in sys.argv[1:] or scenarios:
        print(f"==> {name}")
        scenario, release = scenarios[name], Release(name)
        try:
            scenario(release)
        except BaseException:
            print(release.kubectl("get pods --output wide"))
            print(release.kubectl(f"logs {NODES} --prefix --tail 20 --ignore-errors"))
            raise
        run(f"kubectl delete namespace {name}")


if __name__ == "__main__":
    main()
