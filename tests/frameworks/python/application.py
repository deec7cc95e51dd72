"""The application for a Python framework. ../drive.py describes its input and output.

usage: python application.py FRAMEWORK
"""

import importlib
import os
import subprocess
import sys
import threading

# These workers also end when a single server fails, so they need a supervisor. No other worker is started again.
SUPERVISED = ("rq", "arq")


def run_worker(words: list[str]) -> None:
    while True:
        subprocess.run([sys.executable, "-m", *words], stdin=subprocess.DEVNULL)
        if sys.argv[1] not in SUPERVISED:
            return


# Only answers go to the driver. Some libraries log to the standard output, for example the RedisVL of LlamaIndex.
answers = os.fdopen(os.dup(sys.stdout.fileno()), "w")
os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
framework = importlib.import_module(f"{sys.argv[1]}_jobs")
for words in framework.WORKERS:
    threading.Thread(target=run_worker, args=[words], daemon=True).start()
framework.check()
print("ok", file=answers, flush=True)
for line in sys.stdin:
    try:
        framework.submit(int(line))
        print("ok", file=answers, flush=True)
    except Exception as error:
        print(repr(f"{type(error).__name__}: {error}"), file=answers, flush=True)
