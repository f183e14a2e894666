/* Stands between a node and its disk and clock, so that tests can have either go wrong.
 *
 * Loaded with LD_PRELOAD. A file in the folder that VARVE_TEST_FAULTS names switches a fault on for as
 * long as it exists:
 *
 *   slow          every fdatasync takes 300 ms longer
 *   eio           fdatasync and fsync fail
 *   full          nothing can be written to a file
 *   cramped       nothing can be written to a file in a folder `state`
 *   archive_full  nothing can be written to a file in a folder `archive`
 *   low           volumes report no free space, and still take writes; needs VARVE_TEST_STATFS
 *   step          the clock is shifted by VARVE_TEST_STEP_S seconds
 *
 * With VARVE_TEST_LIE set, fdatasync says that the disk has everything without asking it: the node then acks
 * what is not synced, which is a mistake that tests have to find. VARVE_TEST_SKEW_S sets the node's clock
 * wrong by so many seconds. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>

static int (*real_fdatasync)(int);
static int (*real_fsync)(int);
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static ssize_t (*real_write)(int, const void *, size_t);
static ssize_t (*real_pwrite)(int, const void *, size_t, off_t);
static const char *faults;
static int lies;
static long skew_s;
static long step_s;

static void find(void) {
    if (real_write) {
        return;
    }
    real_fdatasync = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    real_fsync = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    real_clock_gettime =
        (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    real_pwrite = (ssize_t (*)(int, const void *, size_t, off_t))dlsym(RTLD_NEXT, "pwrite");
    real_write = (ssize_t (*)(int, const void *, size_t))dlsym(RTLD_NEXT, "write");
    faults = getenv("VARVE_TEST_FAULTS");
    lies = getenv("VARVE_TEST_LIE") != NULL;
    const char *skew = getenv("VARVE_TEST_SKEW_S");
    skew_s = skew ? atol(skew) : 0;
    const char *step = getenv("VARVE_TEST_STEP_S");
    step_s = step ? atol(step) : 0;
}

static int is_on(const char *fault) {
    char path[4096];
    if (!faults || snprintf(path, sizeof path, "%s/%s", faults, fault) >= (int)sizeof path) {
        return 0;
    }
    int before = errno;
    int is = access(path, F_OK) == 0;
    errno = before;
    return is;
}

#if defined(__x86_64__)
#define FIRST_ARGUMENT gregs[REG_RDI]
#define SECOND_ARGUMENT gregs[REG_RSI]
#define RESULT gregs[REG_RAX]
#else /* AArch64 */
#define FIRST_ARGUMENT regs[0]
#define SECOND_ARGUMENT regs[1]
#define RESULT regs[0]
#endif

/* Answers a trapped statfs by fstatfs. */
static void on_statfs(int signal, siginfo_t *info, void *context) {
    mcontext_t *call = &((ucontext_t *)context)->uc_mcontext;
    struct statfs *volume = (struct statfs *)call->SECOND_ARGUMENT;
    int before = errno;
    int fd = open((const char *)call->FIRST_ARGUMENT, O_PATH | O_CLOEXEC);
    long result = fd >= 0 && fstatfs(fd, volume) == 0 ? 0 : -errno;
    if (fd >= 0) {
        close(fd);
    }
    if (result == 0 && is_on("low")) {
        volume->f_bavail = 0;
    }
    call->RESULT = result;
    errno = before;
}

/* The node makes this system call without the C library, so there is no function to replace. */
static void trap_statfs(void) {
    struct sigaction action = {.sa_sigaction = on_statfs, .sa_flags = SA_SIGINFO};
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_statfs, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    if (sigaction(SIGSYS, &action, NULL) || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) ||
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program)) {
        perror("statfs cannot be trapped");
        _exit(1);
    }
}

__attribute__((constructor)) static void start(void) {
    find();
    if (getenv("VARVE_TEST_STATFS")) {
        trap_statfs();
    }
}

static int is_below(int fd, const char *folder) {
    char link[64], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    path[length > 0 ? length : 0] = 0;
    return strstr(path, folder) != NULL;
}

/* Standard output and error are files, too, and the node has to be able to say what is wrong. */
static int is_full(int fd) {
    struct stat file;
    return fd > 2 &&
           (is_on("full") || (is_on("cramped") && is_below(fd, "/state/")) ||
            (is_on("archive_full") && is_below(fd, "/archive/"))) &&
           fstat(fd, &file) == 0 && S_ISREG(file.st_mode);
}

int fdatasync(int fd) {
    find();
    if (lies) {
        return 0;
    }
    if (is_on("eio")) {
        errno = EIO;
        return -1;
    }
    if (is_on("slow")) {
        struct timespec delay = {0, 300 * 1000 * 1000};
        nanosleep(&delay, NULL);
    }
    return real_fdatasync(fd);
}

int fsync(int fd) {
    find();
    if (is_on("eio")) {
        errno = EIO;
        return -1;
    }
    return real_fsync(fd);
}

ssize_t write(int fd, const void *bytes, size_t count) {
    find();
    if (is_full(fd)) {
        errno = ENOSPC;
        return -1;
    }
    return real_write(fd, bytes, count);
}

ssize_t pwrite(int fd, const void *bytes, size_t count, off_t offset) {
    find();
    if (is_full(fd)) {
        errno = ENOSPC;
        return -1;
    }
    return real_pwrite(fd, bytes, count, offset);
}

/* What Rust calls. */
ssize_t pwrite64(int fd, const void *bytes, size_t count, off_t offset) {
    return pwrite(fd, bytes, count, offset);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    find();
    int outcome = real_clock_gettime(clock, now);
    if (outcome == 0 && clock == CLOCK_REALTIME) {
        now->tv_sec += skew_s + (step_s && is_on("step") ? step_s : 0);
    }
    return outcome;
}
