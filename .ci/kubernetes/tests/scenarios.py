"""Changes releases of the chart under checked writes. Prints the waits, but does not judge them."""

import argparse
import base64
import random
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from pathlib import Path

from release import CHART, DEFAULTS, NODES, ROOT, Release, failing, run, wait_for

OLD_SECRET, NEW_SECRET = "old-secret-0123456789", "new-secret-0123456789"
NEW_CREDENTIALS = (
    f"auth.password=second,auth.previousPassword=first,auth.clusterSecret={NEW_SECRET}"
)
SMALL = "nodes=3,auth.password=first,preStopSeconds=2"
TYPO = "config='maxmemory-polcy allkeys-lru'"


def fill(release: Release) -> dict[str, bytes]:
    """Writes 50 MB that cannot be compressed, and returns them."""
    client, generator = release.proxy(), random.Random(0)
    data = {f"large:{it}": generator.randbytes(100_000) for it in range(500)}
    for key, value in data.items():
        client.set(key, value)
    return data


def check_data(release: Release, data: dict[str, bytes]) -> None:
    client = release.proxy()
    assert not [key for key, value in data.items() if client.get(key) != value]


def check_secret(release: Release, valid: str, revoked: str) -> None:
    call = "exec shoal-0 -- env SHOAL_CLUSTER_SECRET={} shoal ping {}"
    for pod in release.pods():
        release.kubectl(call.format(valid, pod["status"]["podIP"]))
        with failing("WRONGPASS"):
            release.kubectl(call.format(revoked, pod["status"]["podIP"]))


def wait_for_archive(release: Release) -> None:
    """Waits until the archive has all writes so far."""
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
        release.upgrade(NEW_CREDENTIALS)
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
        for pod in release.pods():
            release.kill(pod)
        release.kubectl(f"delete pods {NODES} --grace-period 1")
        release.wait_for_layout(6, 2)

    with release.writing("upgrade the image"):
        assert "founders=false" in release.notes()
        release.upgrade("founders=false --set-string image.tag=2")
        release.wait_for_layout(6, 2)
    assert "founders=false" not in release.notes()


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
        values = "nodes=8,syncReplication.enabled=true,syncReplication.minReplicas=2"
        release.expect_refusal(values, "has 1 of the 2 replica")
    assert all(release.call_each("DEL", list(keys)))

    with release.writing("change the autopilot's options"):
        pods = release.pod_ids()
        release.query("CLUSTER CONFIG-SET cluster-autopilot-balance memory")
        release.upgrade(
            "autopilot.grace=300,autopilot.shards=1,autopilot.replicas=3,hook.patienceSeconds=90"
        )
        release.wait_for_layout(4, 1)
        status = release.autopilot()
        assert "{grace} {replicas} {balance}".format(**status) == "300 3 slots"
        assert release.pod_ids() == pods
    with release.writing("lower maxmemory, and turn on synchronous replication"):
        client.config_set("maxmemory", "80mb")
        release.upgrade("maxmemory=50mb,syncReplication.enabled=true")
        assert release.query("CONFIG GET maxmemory")[1] == str(50 << 20)
        assert "sync_replication:yes" in release.query("INFO replication")
    with release.writing("turn off synchronous replication"):
        release.upgrade("syncReplication.enabled=false")
        assert "sync_replication:yes" not in release.query("INFO replication")
    release.kubectl("create job backup --from cronjob/shoal-backup")
    release.kubectl("wait job backup --for condition=Complete --timeout 10m")


def secrets(release: Release) -> None:
    for name, secret in ("first", OLD_SECRET), ("second", NEW_SECRET):
        release.kubectl(
            f"create secret generic {name} --from-literal password={name}"
            f" --from-literal cluster-secret={secret}"
        )
    release.login["password"] = "first"
    release.install("nodes=3,auth.existingSecret=first,preStopSeconds=2,metrics.enabled=false")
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

    edit = 'patch secret second --patch \'{"stringData":{"cluster-secret":"%s"}}\''
    release.kubectl(edit % OLD_SECRET)
    release.expect_refusal("founders=false", "different cluster-auth-secret")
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
    release.create_claim("archive")
    release.login["password"] = "first"
    values = "nodes=3,auth.password=first,{0}.enabled=true,{0}.existingClaim=archive"
    release.install(values.format("archive"))
    release.wait_for_layout(3, 1)
    with release.writing("refuse to turn a cluster into a standby"):
        release.expect_refusal(values.format("standby") + ",archive.enabled=false", "cannot become")
    wait_for_archive(release)
    release.helm("uninstall shoal")
    # Helm deletes only the objects of the last revision, which is the refused one.
    release.kubectl("delete deployment shoal-archive")
    release.kubectl(f"delete pvc {NODES}")

    release.install(values.format("standby"))
    release.wait_for_layout(3, 1)
    keys = [f"write:{it}" for it in range(release.acknowledged)]
    wait_for("the standby to have all writes", lambda: all(release.call_each("GET", keys)))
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


def mistakes(release: Release) -> None:
    """Each change applies completely, or changes nothing."""
    release.login["password"] = "first"
    release.install(SMALL)
    release.wait_for_layout(3, 1)
    pods = release.pod_ids()
    with release.writing("refuse a mistyped option and a larger volume"):
        release.expect_refusal(f"auth.password=second,{TYPO}", "maxmemory-policy")
        release.expect_refusal("auth.password=second,persistence.size=8Gi", "--cascade=orphan")
        assert release.accepts("first") == {True}
    with release.writing("enlarge the volumes"):
        patch = '{"spec":{"resources":{"requests":{"storage":"8Gi"}}}}'
        claims = release.kubectl(f"get pvc {NODES} --output name")
        release.kubectl(f"patch --patch '{patch}' {claims}")
        release.kubectl("delete statefulset shoal --cascade=orphan")
        release.upgrade("persistence.size=8192Mi")
        assert release.pod_ids() == pods
    with release.writing("upgrade after kubectl scale"):
        release.kubectl("scale statefulset shoal --replicas 4")
        release.wait_for_layout(4, 1)
        release.expect_refusal("autopilot.grace=300", "Set nodes=4")
        release.wait_for_layout(4, 1)
        release.upgrade("nodes=4,autopilot.grace=300")
        assert str(release.autopilot()["grace"]) == "300"
        release.expect_refusal("nodes=3", "--cascade=orphan")
        release.kubectl("delete statefulset shoal --cascade=orphan")
        release.upgrade("nodes=3")
        release.wait_for_layout(3, 1)
        assert release.pod_ids() == pods
    with release.writing("correct a valid configuration with which a pod cannot start"):
        upgrade = f"upgrade shoal {CHART} --reuse-values --set config='logfile /missing/log'"
        release.helm(upgrade, wait="--timeout 15m")
        wait_for("a crash", lambda: "CrashLoopBackOff" in release.kubectl(f"get pods {NODES}"))
        assert "/missing" not in release.kubectl("exec shoal-0 -- cat /etc/shoal/shoal.conf")
        release.upgrade("config=")
        release.wait_for_layout(3, 1)
        assert release.pod_ids()[:2] == pods[:2]

    release.helm("uninstall shoal")
    wait_for("all pods to stop", lambda: not release.pods())
    release.install(SMALL + ",auth.password=second")
    release.login["password"] = "second"
    with release.writing("reinstall with another password"):
        assert release.accepts("second") == {True} and release.accepts("first") == {False}


def repair(release: Release) -> None:
    """An upgrade corrects an installation that has formed no cluster."""
    install = f"install shoal {CHART} --set {DEFAULTS},{SMALL},founders=false"
    with failing("maxmemory-policy"):
        release.helm(f"{install} --set-string image.tag=1 --set {TYPO}")
    release.helm("uninstall shoal")
    with failing("pre-install"):
        release.helm(f"{install},image.tag=mistyped", wait="--timeout 10s")
    assert not release.pods()
    upgrade = f"upgrade shoal {CHART} --reuse-values --set-string image.tag=1"
    release.helm(upgrade, wait="--timeout 15m")
    wait_for("the pods", lambda: len(release.pods()) == 3)
    release.kubectl(f"wait pods {NODES} --for jsonpath={{.status.phase}}=Running --timeout 10m")
    with failing("need a running cluster"):
        release.upgrade("auth.password=second")
    release.helm(f"{upgrade} --set founders=true,auth.password=first", wait="--timeout 15m")
    release.kubectl(f"delete pods {NODES}")
    release.address = release.get("service shoal")["spec"]["clusterIP"]
    release.login["password"] = "first"
    release.wait_for_layout(3, 1)


def interrupted(release: Release) -> None:
    """A repeated upgrade finishes the work of a hook that was killed during a merge."""
    release.login["password"] = "first"
    release.install(f"{SMALL},nodes=4,autopilot.shards=auto,auth.clusterSecret={OLD_SECRET}")
    release.wait_for_layout(4, 2)
    data = fill(release)
    values = f"nodes=3,{NEW_CREDENTIALS}"
    with release.writing("kill the hook, and repeat the upgrade"), ThreadPoolExecutor() as pool:
        upgrade = pool.submit(release.upgrade, values)
        wait_for("a merge", lambda: upgrade.done() or release.autopilot()["shards"] != "auto", 0.1)
        (hook,) = release.get("pods --selector job-name=shoal-change")["items"]
        release.kill(hook)
        with failing("pre-upgrade"):
            upgrade.result()
        assert len(release.pods()) == 4
        release.upgrade(values)
        release.wait_for_layout(3, 1)
    assert release.autopilot()["shards"] == "auto" and release.accepts("second") == {True}
    check_secret(release, NEW_SECRET, OLD_SECRET)
    check_data(release, data)


def restores(release: Release) -> None:
    """Runs the manual's commands to restore an archive and a nightly backup."""
    release.login["password"] = "first"
    release.create_claim("archive")
    archive = "archive.enabled=true,archive.existingClaim=archive"
    release.install(f"{SMALL},backup.enabled=true,{archive}")
    release.wait_for_layout(3, 1)
    data = fill(release)
    release.kubectl("create job backup --from cronjob/shoal-backup")
    assert release.finish_job("backup") == "succeeded"
    until = int(time.time()) + 1
    wait_for("the next second", lambda: time.time() > until + 1)
    release.proxy().flushall()
    wait_for_archive(release)

    restore = "exec deploy/shoal-archive -- bash /etc/shoal/follow.sh restore"
    release.kubectl(f"{restore} --until {until} --yes")
    check_data(release, data)

    release.proxy().flushall()
    create = "create job {} --from cronjob/shoal-restore"
    release.kubectl(create.format("restore"))
    assert release.finish_job("restore") == "succeeded", release.kubectl("logs job/restore")
    check_data(release, data)

    release.proxy().set("large:0", "newer")
    release.kubectl(create.format("refused"))
    assert release.finish_job("refused") == "failed" and release.proxy().get("large:0") == b"newer"
    name = release.kubectl("logs job/refused").split(" in /backups/")[1].split()[0]
    job = release.kubectl(create.format("chosen") + " --dry-run=client -o yaml")
    job = release.kubectl(f"set env --local -f - -o yaml BACKUP={name} OPTIONS=--replace", job)
    release.kubectl("create -f -", job)
    assert release.finish_job("chosen") == "succeeded", release.kubectl("logs job/chosen")
    check_data(release, data)


def upgrade_from(commit: str, release: Release) -> None:
    """Upgrades a release of the chart of an earlier commit, and rolls it back."""
    release.login["password"] = "first"
    with tempfile.TemporaryDirectory() as chart:
        tree = f"{commit}:{CHART.relative_to(ROOT)}"
        run(f"git -C {ROOT} archive --output {chart}/files.tar {tree}")
        run(f"tar -C {chart} -xf {chart}/files.tar")
        release.install(f"{SMALL},auth.clusterSecret={OLD_SECRET}", Path(chart))
    release.wait_for_layout(3, 1)
    claims = release.claim_ids()
    with release.writing("upgrade the chart"):
        release.upgrade(f"autopilot.grace=300,{NEW_CREDENTIALS}")
    assert release.claim_ids() == claims
    assert str(release.autopilot()["grace"]) == "300" and release.accepts("second") == {True}
    with release.writing("roll back to the earlier chart"):
        release.helm("rollback shoal")
        release.wait_for_layout(3, 1)
    assert str(release.autopilot()["grace"]) == "600" and release.accepts("second") == {False}
    check_secret(release, OLD_SECRET, NEW_SECRET)


def earlier(release: Release) -> None:
    """The hook of this chart compared two of its renderings."""
    upgrade_from("40ea5f79", release)


def previous(release: Release) -> None:
    upgrade_from("4e7569d1", release)


SCENARIOS = {
    it.__name__: it
    for it in (synchronous, limits, secrets, standby)
    + (mistakes, repair, interrupted, restores, earlier, previous)
}


def passes(name: str) -> bool:
    print(f"==> {name}")
    release = Release(name)
    try:
        SCENARIOS[name](release)
    except Exception:
        print(f"{name}: FAILED\n{traceback.format_exc()}")
        print(release.kubectl("get pods --output wide"))
        print(release.kubectl(f"logs {NODES} --prefix --tail 20 --ignore-errors"))
        return False
    finally:
        run(f"kubectl delete namespace {name} --wait=false")
    print(f"{name}: passed")
    return True


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("names", nargs="*", metavar="SCENARIO")
    options = parser.parse_args()
    if unknown := set(options.names) - set(SCENARIOS):
        parser.error(f"{', '.join(unknown)} is not among the scenarios: {', '.join(SCENARIOS)}")
    with ThreadPoolExecutor(options.jobs) as pool:
        results = list(pool.map(passes, options.names or SCENARIOS))
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
