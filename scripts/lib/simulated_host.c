// Preloaded into an unchanged program, to give it other processors, another disk, or slow motion. See simulated_host.py.
// Each part is off unless its environment variable is set.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <linux/perf_event.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

// All times are nanoseconds of the real monotonic clock, unless they are called simulated.
#define SECOND 1000000000LL
#define CORES_MAX 1024
#define DESCRIPTORS_MAX 65536

// The C library's function that this file replaces.
#define REAL(name) ({ static __typeof__(name) *found; found ?: (found = dlsym(RTLD_NEXT, #name)); })
// Safe to use in a signal handler.
#define PER_THREAD static __thread __attribute__((tls_model("initial-exec")))

// Both are files that the script reads and writes, too. Slow motion begins at `origin`.
static struct { _Atomic int64_t bytes_per_sec, written; } *disk;
static struct { _Atomic int64_t origin, worked, lost; } *motion;

static int64_t cores, sync_time, factor, realtime_offset;

static int64_t slowdown(void) { return motion && motion->origin ? factor : 1; }
static int64_t later_of(int64_t a, int64_t b) { return a > b ? a : b; }
static int64_t nanos_of(const struct timespec *time) { return time->tv_sec * SECOND + time->tv_nsec; }
static struct timespec timespec_of(int64_t nanos) { return (struct timespec){nanos / SECOND, nanos % SECOND}; }

static int64_t real_now(clockid_t clock) {
    struct timespec time;
    REAL(clock_gettime)(clock, &time);
    return nanos_of(&time);
}

static void sleep_until(int64_t end) {
    struct timespec time = timespec_of(end);
    while (REAL(clock_nanosleep)(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) == EINTR) {}
}

// ---- Processors: the program sees `cores` of them.

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
    if (!cores) return REAL(sched_getaffinity)(pid, size, set);
    CPU_ZERO_S(size, set);
    for (int core = 0; core < cores; core++) CPU_SET_S(core, size, set);
    return 0;
}

// ---- Slow motion: after each QUANTUM of CPU time, a thread sleeps on a simulated core until the work has lasted `factor`
// times as long. So a few real cores do the work of many.

#define QUANTUM 150000

static _Atomic int64_t core_busy_until[CORES_MAX];
// The thread's CPU time that is paid for, and how late the real machine woke the thread last.
PER_THREAD int64_t charged, lateness;

// Takes the core that is free first, and returns when the work ends there.
static int64_t occupy_core(int64_t ready, int64_t duration) {
    for (;;) {
        int first = 0;
        for (int core = 1; core < cores; core++) {
            if (core_busy_until[core] < core_busy_until[first]) first = core;
        }
        int64_t free_at = core_busy_until[first], end = later_of(free_at, ready) + duration;
        if (atomic_compare_exchange_weak(&core_busy_until[first], &free_at, end)) return end;
    }
}

static void charge_thread(int signal) {
    (void)signal;
    int saved_errno = errno;
    if (slowdown() > 1) {
        int64_t used = real_now(CLOCK_THREAD_CPUTIME_ID) - charged;
        int64_t end = occupy_core(real_now(CLOCK_MONOTONIC) - used - lateness, used * factor);
        motion->worked += used;
        sleep_until(end);
        // A thread that wakes late makes up for four quanta at most. The rest is lost, and makes the result too low.
        int64_t lateness_max = 4 * QUANTUM * factor;
        lateness = real_now(CLOCK_MONOTONIC) - end;
        if (lateness > lateness_max) {
            motion->lost += (lateness - lateness_max) / factor;
            lateness = lateness_max;
        }
    }
    charged = real_now(CLOCK_THREAD_CPUTIME_ID);
    errno = saved_errno;
}

// Has the kernel send SIGPROF to this thread after each quantum. Returns the descriptor that keeps this going.
static int meter_thread(void) {
    struct perf_event_attr event = {
        .type = PERF_TYPE_SOFTWARE,
        .size = sizeof event,
        .config = PERF_COUNT_SW_TASK_CLOCK,
        .sample_period = QUANTUM,
        .wakeup_events = 1,
        .exclude_kernel = geteuid() != 0,
    };
    int fd = REAL(syscall)(SYS_perf_event_open, &event, 0, -1, -1, PERF_FLAG_FD_CLOEXEC);
    if (fd < 0) {
        perror("slow motion needs perf_event_open (sysctl kernel.perf_event_paranoid=2)");
        abort();
    }
    charged = real_now(CLOCK_THREAD_CPUTIME_ID);
    fcntl(fd, F_SETOWN_EX, &(struct f_owner_ex){F_OWNER_TID, gettid()});
    fcntl(fd, F_SETSIG, SIGPROF);
    fcntl(fd, F_SETFL, O_ASYNC);
    return fd;
}

struct thread_start { void *(*run)(void *), *argument; };

static void *run_metered(void *allocated) {
    struct thread_start start = *(struct thread_start *)allocated;
    free(allocated);
    int meter = meter_thread();
    void *result = start.run(start.argument);
    close(meter);
    return result;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument) {
    if (!motion) return REAL(pthread_create)(thread, attributes, run, argument);
    struct thread_start *start = malloc(sizeof *start);
    *start = (struct thread_start){run, argument};
    return REAL(pthread_create)(thread, attributes, run_metered, start);
}

// ---- Slow motion: from the origin on, the program's clocks and timeouts run `factor` times slower.

static int64_t origin_on(clockid_t clock) {
    return motion->origin + (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE ? realtime_offset : 0);
}

// The real time for a simulated one that counts from `origin`. A duration counts from 0.
static struct timespec stretched(const struct timespec *simulated, int64_t origin) {
    int is_for_ever = simulated->tv_sec - origin / SECOND > 1000000;
    return is_for_ever ? *simulated : timespec_of(origin + later_of(nanos_of(simulated) - origin, 0) * factor);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = REAL(clock_gettime)(clock, time);
    int is_cpu_time = clock < 0 || clock == CLOCK_THREAD_CPUTIME_ID || clock == CLOCK_PROCESS_CPUTIME_ID;
    if (failed || is_cpu_time || slowdown() == 1) return failed;
    int64_t origin = origin_on(clock), passed = nanos_of(time) - origin;
    if (passed > 0) *time = timespec_of(origin + passed / factor);
    return 0;
}

int clock_nanosleep(clockid_t clock, int is_absolute, const struct timespec *time, struct timespec *left) {
    if (slowdown() == 1) return REAL(clock_nanosleep)(clock, is_absolute, time, left);
    struct timespec real = stretched(time, is_absolute ? origin_on(clock) : 0);
    sleep_until(nanos_of(&real) + (is_absolute ? motion->origin - origin_on(clock) : real_now(CLOCK_MONOTONIC)));
    return 0;
}

int nanosleep(const struct timespec *time, struct timespec *left) {
    return slowdown() == 1 ? REAL(nanosleep)(time, left) : clock_nanosleep(CLOCK_MONOTONIC, 0, time, left);
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms) {
    int64_t real_ms = timeout_ms > 0 ? timeout_ms * slowdown() : timeout_ms;
    return REAL(epoll_wait)(fd, events, count, real_ms < INT32_MAX ? real_ms : INT32_MAX);
}

// Rust's locks call futex through `syscall`, which C declares with variable arguments.
long stretched_syscall(long number, long a, long b, long c, long timeout, long e, long f) __asm__("syscall");
long stretched_syscall(long number, long a, long b, long c, long timeout, long e, long f) {
    struct timespec real;
    int operation = b & FUTEX_CMD_MASK;
    if (number == SYS_futex && timeout && slowdown() > 1 && (operation == FUTEX_WAIT || operation == FUTEX_WAIT_BITSET)) {
        clockid_t clock = b & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC;
        real = stretched((struct timespec *)timeout, operation == FUTEX_WAIT ? 0 : origin_on(clock));
        timeout = (long)&real;
    }
    return REAL(syscall)(number, a, b, c, timeout, e, f);
}

// ---- The disk: a direct write is delayed at once, and a buffered one when its descriptor is synced.

static _Atomic int64_t disk_busy_until;
static struct { _Atomic int64_t inode, bytes; } unsynced[DESCRIPTORS_MAX];

// Writers take turns in pieces of 10 ms, so that a large write does not shut out the others. A writer that wakes late, or
// whose real write took time, may make up for 20 ms, and in slow motion for 2 ms.
static void transfer(int64_t bytes) {
    int64_t credit = slowdown() > 1 ? SECOND / 500 : SECOND / 50;
    for (int64_t rate; bytes && (rate = disk->bytes_per_sec);) {
        int64_t piece = bytes < rate / 100 ? bytes : rate / 100;
        int64_t earliest = real_now(CLOCK_MONOTONIC) - credit, free_at = disk_busy_until, end;
        do end = later_of(free_at, earliest) + piece * SECOND / rate * slowdown();
        while (!atomic_compare_exchange_weak(&disk_busy_until, &free_at, end));
        sleep_until(end);
        disk->written += piece;
        bytes -= piece;
    }
    disk->written += bytes;
}

static void wait_for_sync(void) {
    if (sync_time) sleep_until(real_now(CLOCK_MONOTONIC) + sync_time * slowdown());
}

static int is_file(int fd) {
    struct stat file;
    if (fd >= DESCRIPTORS_MAX || fstat(fd, &file) || !S_ISREG(file.st_mode)) return 0;
    if (atomic_exchange(&unsynced[fd].inode, file.st_ino) != (int64_t)file.st_ino) unsynced[fd].bytes = 0;
    return 1;
}

static void before_write(int fd, size_t bytes) {
    if (!disk || !is_file(fd)) return;
    int flags = fcntl(fd, F_GETFL);
    if (flags & (O_DIRECT | O_DSYNC)) transfer(bytes);
    else unsynced[fd].bytes += bytes;
    if (flags & O_DSYNC) wait_for_sync();
}

static void before_sync(int fd) {
    if (!disk) return;
    if (is_file(fd)) transfer(atomic_exchange(&unsynced[fd].bytes, 0));
    wait_for_sync();
}

ssize_t pwrite64(int fd, const void *from, size_t bytes, off64_t at) {
    before_write(fd, bytes);
    return REAL(pwrite64)(fd, from, bytes, at);
}

ssize_t write(int fd, const void *from, size_t bytes) {
    before_write(fd, bytes);
    return REAL(syscall)(SYS_write, fd, from, bytes);
}

int fsync(int fd) {
    before_sync(fd);
    return REAL(fsync)(fd);
}

int fdatasync(int fd) {
    before_sync(fd);
    return REAL(fdatasync)(fd);
}

// ---- Start

static int64_t number_in(const char *variable) { return atoll(getenv(variable) ?: "0"); }

static void *file_in(const char *variable, size_t bytes) {
    if (!getenv(variable)) return NULL;
    int fd = open(getenv(variable), O_RDWR);
    void *shared = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (shared == MAP_FAILED) abort();
    close(fd);
    return shared;
}

__attribute__((constructor)) static void start(void) {
    cores = number_in("HOST_CORES");
    sync_time = number_in("HOST_SYNC_US") * 1000;
    factor = number_in("HOST_SLOWDOWN");
    realtime_offset = real_now(CLOCK_REALTIME) - real_now(CLOCK_MONOTONIC);
    disk = file_in("HOST_DISK", sizeof *disk);
    motion = file_in("HOST_MOTION", sizeof *motion);
    if (cores > CORES_MAX) abort();
    if (!motion) return;
    // The signal handler must not be the first to look this function up.
    sleep_until(0);
    sigaction(SIGPROF, &(struct sigaction){.sa_handler = charge_thread, .sa_flags = SA_RESTART}, NULL);
}
