// Pauses threads at random, as a busy machine does. `./test --only jitter` loads this library into each test (LD_PRELOAD).
//
// Linux most often takes the CPU from a thread that has just woken another thread, and a woken thread may wait for a CPU.
// So the pauses follow the calls that wake or wait. A test that relies on the order of two threads then fails in some runs.
// A single run proves little: repeat a test with `--stress-count 30`.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <time.h>

enum {
    // One call in this many is followed by a pause.
    CALLS_PER_PAUSE = 6,
    // A pause lasts 1, 2, 4 … 128 ms.
    DOUBLINGS = 8,
    // After a pause, a thread runs at least this many times as long. So no thread loses more than a quarter of its time.
    RUN_PER_PAUSE = 3,
};

static __thread uint64_t random_state, next_pause_ns;

static uint64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000ull + now.tv_nsec;
}

static void maybe_pause(void) {
    uint64_t now = now_ns();
    if (now < next_pause_ns)
        return;
    random_state = (random_state + now) * 0x9e3779b97f4a7c15ull;
    uint32_t random = random_state >> 32;
    if (random % CALLS_PER_PAUSE != 0)
        return;
    long pause_ns = 1000000l << (random / CALLS_PER_PAUSE % DOUBLINGS);
    next_pause_ns = now + (1 + RUN_PER_PAUSE) * pause_ns;
    int error = errno;
    nanosleep(&(struct timespec){.tv_nsec = pause_ns}, 0);
    errno = error;
}

// All these functions take at most seven integers or pointers, and return one. So a single signature fits them all.
#define PAUSE_AFTER(name)                                                   \
    long name(long a, long b, long c, long d, long e, long f, long g) {     \
        static long (*real)(long, long, long, long, long, long, long);      \
        if (!real)                                                          \
            real = dlsym(RTLD_NEXT, #name);                                 \
        long result = real(a, b, c, d, e, f, g);                            \
        maybe_pause();                                                      \
        return result;                                                      \
    }

PAUSE_AFTER(send)
PAUSE_AFTER(sendmsg)
PAUSE_AFTER(writev)
PAUSE_AFTER(write)
PAUSE_AFTER(recv)
PAUSE_AFTER(epoll_wait)
// Rust calls futex and io_uring_enter through this function.
PAUSE_AFTER(syscall)
