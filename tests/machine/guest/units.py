"""The first host, under pollux.service."""

import contextlib
import os
import time

from system import ADDRESS, UNIT_GROUP, attempt, await_sync, check, eventually, found_cluster, serves, sh, start

# Longer than systemd takes to give up with its default settings: five starts, a second apart.
FAULT_SECONDS = 10


def set_up():
    found_cluster()
    status = sh("pollux status")
    assert "no instances" not in status, status
    serves("SET", "kept", "yes")
    await_sync()


def journal():
    return sh("journalctl -u pollux -o cat")


def has_its_data():
    assert serves("GET", "kept") == "yes"
    serves("INCR", "starts")


@contextlib.contextmanager
def start_during_fault():
    """The body begins a fault, and calls the yielded function with the script that ends the fault."""
    sh("systemctl stop pollux")
    mend = []
    yield mend.append
    try:
        sh("systemctl start pollux")
        time.sleep(FAULT_SECONDS)
    finally:
        sh(mend[0])
    has_its_data()


@check
def units_are_valid():
    said = sh("systemd-analyze verify --man=no pollux.service pollux-agent.service pollux-config.service")
    assert not said, said


@check
def advice_names_systemctl():
    eventually("the summary", lambda: "started in" in journal())
    sh("systemctl stop pollux")
    advice = attempt("pollux status")
    sh("systemctl start pollux")
    for text in advice, journal():
        assert "`systemctl start pollux`" in text and "pollux up" not in text, text
    has_its_data()


@check
def journal_has_no_link_to_sign_in():
    line = next(line for line in journal().splitlines() if "sign in" in line)
    assert "://" not in line, line
    assert "://" in sh(line.removeprefix("  sign in"))


@check
def address_may_come_late():
    with start_during_fault() as mend:
        sh(f"ip address del {ADDRESS}/24 dev switch")
        mend(f"ip address add {ADDRESS}/24 dev switch")


@check
def full_disk_may_get_space():
    with start_during_fault() as mend:
        disk = os.statvfs("/")
        attempt(f"fallocate -l {disk.f_bfree * disk.f_frsize} /filler")
        assert os.statvfs("/").f_bavail == 0
        mend("rm /filler")


@check
def wrong_clock_is_named_and_may_be_corrected():
    with start_during_fault() as mend:
        sh("date -s '-27 years'")
        mend("date -s '+27 years'")
    assert "clock" in journal(), journal()


@check
def root_may_start_the_directory_by_hand():
    sh("systemctl stop pollux")
    by_hand = start("exec pollux up")
    has_its_data()
    sh("pollux backup create default; pollux instance set default --port 6380; pollux instance set default --port 6379")
    by_hand.terminate()
    by_hand.communicate()
    assert not sh("find /var/lib/pollux ! -user pollux")
    sh("systemctl start pollux")
    has_its_data()


@check
def root_may_restore_the_config_server():
    sh("pollux config backup /root/state; systemctl stop pollux; mv /var/lib/pollux/config-1 /root")
    assert "`systemctl start pollux`" in sh("pollux config restore /root/state")
    sh("systemctl start pollux")
    has_its_data()
    await_sync()


@check
def all_processes_may_be_killed():
    sh(f"echo 1 >{UNIT_GROUP}/cgroup.kill")
    has_its_data()
    await_sync()


@check
def purge_leaves_no_process_and_no_link():
    sh("dpkg --purge pollux")
    assert not attempt("pgrep -a -u pollux") and not sh("find /etc/systemd -name 'pollux*'")
