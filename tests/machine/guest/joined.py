"""Three hosts as in docs/guides/install.md. Hosts b and c are containers with their own systemd."""

import shlex
import threading
import time

from system import ADDRESS, Client, attempt, await_sync, check, eventually, found_cluster, nodes, pollux, serves, set_options, sh

HOSTS = {"a": ADDRESS, "b": "10.0.0.2", "c": "10.0.0.3"}
# A failover after a crash waits for the end of a lease, which takes 2 s.
PAUSE_SECONDS_MAX = 1


def on(host, script):
    leader = sh(f"machinectl show --property Leader --value {host}")
    return sh(f"nsenter --all --target {leader} bash -ec {shlex.quote(script)}")


def await_boot(host):
    eventually(f"host {host}", lambda: on(host, "systemctl is-active multi-user.target"))


def boot(host):
    top = f"/hosts/{host}"
    sh(f"""mkdir -p {top}/{{changes,work,root}}
        mount -t overlay -o lowerdir=/clean,upperdir={top}/changes,workdir={top}/work {host} {top}/root
        cd {top}/root/etc; echo {host} >hostname; systemd-id128 new >machine-id; rm fstab systemd/network/*
        printf '[Match]\\nName=host0\\n[Network]\\nAddress={HOSTS[host]}/24\\nLinkLocalAddressing=no\\n' >systemd/network/0.network
        systemd-run --quiet -p Delegate=yes -p RestartForceExitStatus=133 systemd-nspawn --quiet --keep-unit --boot \
            --machine {host} --directory {top}/root --network-bridge switch --bind-ro /payload --resolv-conf off""")
    await_boot(host)


def set_up():
    found_cluster()
    serves("SET", "kept", "yes")
    join = f"--join {ADDRESS}:7379 --token {pollux('host invite')['token']}"
    sh("mkdir /clean; mount -o ro,noload /dev/vdc /clean")
    for host in "bc":
        boot(host)
        options = [set_options("AGENT_OPTIONS", f"{join} --name {host} --zone {host}"), set_options("CONFIG_OPTIONS", join)]
        on(host, "; ".join(["dpkg -i /payload/pollux.deb", *options, "systemctl enable --now pollux-agent pollux-config"]))
    eventually("three votes", lambda: sum(server["voter"] for server in pollux("config list")["members"]) == 3)
    eventually("nodes on two hosts", lambda: len(nodes()) == 2 and len({node["host"] for node in nodes()}) == 2)


def joined_master():
    """Moves the master to a host that has joined, and returns the node."""
    await_sync()
    master = lambda: next(node for node in nodes() if node["role"] == "master")
    if master()["host"] == "a":
        sh("pollux instance failover default")
        await_sync()
    return master()


def write_through(action):
    """Writes to whichever host is master while `action` runs. Returns the longest pause."""
    acknowledged, times, is_done, key = set(), [time.monotonic()], threading.Event(), f"set-{time.time()}"
    events = sh("pollux events")

    def anywhere(*words):
        for address in HOSTS.values():
            try:
                return Client(host=address, timeout=0.3)(*words)
            except OSError:
                continue

    def write():
        number = 0
        while not is_done.wait(0.04):
            number += 1
            if anywhere("SADD", key, number):
                acknowledged.add(str(number))
                times.append(time.monotonic())

    writer = threading.Thread(target=write)
    writer.start()
    try:
        eventually("a write", lambda: acknowledged)
        action()
        count = len(acknowledged)
        eventually("more writes", lambda: len(acknowledged) > count + 10)
    finally:
        is_done.set()
        writer.join()
    assert acknowledged <= set(anywhere("SMEMBERS", key))
    news = sh("pollux events").removeprefix(events)
    assert "is to be replaced" not in news, news
    pause = max(later - earlier for earlier, later in zip(times, times[1:]))
    assert pause < PAUSE_SECONDS_MAX, f"writes paused for {pause:.2f} s"
    return f"longest pause {pause:.2f} s"


def node_processes(host):
    return on(host, "pgrep -f 'pollux [n]ode' || true")


@check
def restart_of_the_agent_leaves_its_nodes():
    host = joined_master()["host"]
    before = node_processes(host)
    pause = write_through(lambda: on(host, "systemctl restart pollux-agent; systemctl try-restart pollux-agent"))
    assert before and node_processes(host) == before
    return pause


@check
def stop_of_the_agent_ends_its_nodes_in_order():
    host = joined_master()["host"]
    pause = write_through(lambda: on(host, "systemctl stop pollux-agent"))
    left = node_processes(host)
    on(host, "systemctl start pollux-agent")
    assert not left
    return pause


@check
def reboot_is_no_crash():
    host = joined_master()["host"]
    leader = lambda: attempt(f"machinectl show --property Leader --value {host}")
    before = leader()

    def reboot():
        on(host, "systemctl reboot --no-block")
        eventually("the reboot", lambda: leader() != before)
        await_boot(host)

    pause = write_through(reboot)
    await_sync()
    return pause


@check
def purge_ends_the_nodes_of_a_failed_agent():
    host = joined_master()["host"]
    on(host, """mkdir /run/systemd/system/pollux-agent.service.d; cd $_; printf '[Service]\\nRestart=no\\n' >once.conf
        systemctl daemon-reload; systemctl kill --signal=KILL --kill-whom=main pollux-agent""")
    eventually("a failed unit", lambda: on(host, "systemctl is-failed pollux-agent"))
    assert node_processes(host)
    on(host, "dpkg --purge pollux")
    eventually("the end of the nodes", lambda: not node_processes(host))
