"""The guest's first program: runs the scene that the kernel's command line names, and prints the outcome of each check."""

import importlib
import os
import re
import time
import traceback

from system import CHECKS, attempt

os.environ.update(POLLUX_DIR="/var/lib/pollux", HOME="/root", DEBIAN_FRONTEND="noninteractive")
scene, words = re.search(r"pollux\.scene=(\w+):(\S*)", open("/proc/cmdline").read()).groups()
words = [word for word in words.split(",") if word]


def try_check(name, function):
    began = time.monotonic()
    try:
        seen = function()
        print(f"ok {name} ({time.monotonic() - began:.0f} s){f': {seen}' if seen else ''}")
    except Exception as error:
        print(traceback.format_exc(), attempt("journalctl -n 40 -o short-monotonic; pollux status; pollux events | tail"))
        print(f"FAILED {name}: {str(error).splitlines()[0] if str(error) else type(error).__name__}")
        return False
    return True


module = importlib.import_module(scene)
if try_check("set-up", lambda: module.set_up(*words[: module.set_up.__code__.co_argcount])):
    for name, function in CHECKS.items():
        if name in words or not words:
            try_check(name, function)
print("END")
