"""The image under podman, as in docs/guides/container.md."""

import contextlib

from system import PASSWORD, Client, attempt, check, eventually, serves, sh

LOCAL = "127.0.0.1"


def set_up():
    sh("rm -f /etc/cni/net.d/*; podman image exists localhost/pollux")


@contextlib.contextmanager
def container(options, password=PASSWORD):
    sh(f"POLLUX_REQUIREPASS={password} podman run -d --name p --read-only -p 6379:6379 -e POLLUX_REQUIREPASS {options} pollux")
    try:
        eventually("the start", lambda: "started in" in sh("podman logs p"))
        yield
        sh("podman stop p")
        assert sh("podman inspect -f '{{.State.ExitCode}}' p") == "0"
    except Exception:
        print(attempt("podman logs --tail 40 p; podman exec p pollux status"))
        raise
    finally:
        sh("podman rm -f p")


@check
def data_lasts_and_a_new_password_is_named():
    with container("--shm-size=256m -v data:/var/lib/pollux"):
        serves("SET", "kept", "yes", host=LOCAL)
    with container("--cap-drop ALL -v data:/var/lib/pollux", password="OTHER"):
        assert serves("GET", "kept", host=LOCAL) == "yes"
        assert "POLLUX_REQUIREPASS) is IGNORED" in sh("podman logs p")


@check
def maxmemory_beyond_the_container_is_named_and_so_is_the_kill():
    with container("-m 300m --memory-swap 300m -v small:/var/lib/pollux"):
        said = sh("podman exec p pollux instance set default maxmemory=180mb maxmemory-policy=allkeys-lru")
        assert "warning" in said and "300 MiB" in said, said
        with contextlib.suppress(OSError):
            # In one step: at the limit, Linux would for a long time reclaim the pages of the program instead.
            Client(host=LOCAL, timeout=30)("SETRANGE", "large", 500_000_000, "x")
        assert "Killed process" in sh("dmesg")
        eventually("an event about the kill", lambda: "Linux" in sh("podman exec p pollux events"))
