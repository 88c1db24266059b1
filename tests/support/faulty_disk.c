/* Preloaded into a server, this injects disk faults and records what a power loss would keep.
 *
 * Faults are switched on by files in the directory $FAULTS. The record goes there too: `len.INODE` has the size of a file at its last
 * sync, `syncs` has a byte for each sync, and
 * `names` links to a directory of hard links that mirrors appendonlydir at its last sync. */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int faults;

__attribute__((constructor)) static void start(void) { faults = openat(AT_FDCWD, getenv("FAULTS"), O_DIRECTORY); }

static int on(const char *fault) { return faccessat(faults, fault, F_OK, 0) == 0; }

/* The size of the file `slow` is the time of a sync, in milliseconds. That of `slow-once` is for one sync. */
static void dawdle(void) {
    struct stat slow;
    if (fstatat(faults, "slow-once", &slow, 0) == 0 && unlinkat(faults, "slow-once", 0) == 0)
        usleep(slow.st_size * 1000);
    if (fstatat(faults, "slow", &slow, 0) == 0) usleep(slow.st_size * 1000);
}

static int fail(int error) {
    errno = error;
    return -1;
}

static void record(const char *name, off_t size) {
    int fd = openat(faults, name, O_CREAT | O_WRONLY, 0600);
    if (ftruncate(fd, size) != 0) abort();
    close(fd);
}

/* Waits while the fault is on. Like a real hang, that takes almost no processor time. The server counts 5 ms in
 * half a second as work, and a virtual machine can need that for 25 wake-ups. So a long wait wakes less often. */
static void hang_while(const char *fault) {
    if (on(fault)) record("hanging", 0);
    for (int naps = 0; on(fault); naps++) usleep(naps < 25 ? 20000 : 125000);
}

/* `hang-paths` stops each call that looks a path up, except the system's own files. */
static void look_up(const char *path) {
    const char *spared[] = {"/proc/", "/sys/", "/etc/", "/usr/"};
    for (size_t i = 0; i < sizeof spared / sizeof *spared; i++)
        if (!path || !*path || strncmp(path, spared[i], strlen(spared[i])) == 0) return;
    hang_while("hang-paths");
}

/* `hang-statfs` stops each measurement of the free space, for good. The server makes those calls without the C library,
 * so a filter hands them to a supervisor that never answers. The file `hanging` shows that the filter is in place. */
static void hang_statfs(void) {
    static _Atomic int calls;
    if (calls++ > 0) return;

    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_statfs, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fstatfs, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_TSYNC | SECCOMP_FILTER_FLAG_TSYNC_ESRCH;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter) < 0) abort();
    record("hanging", 0);
}

int statx(int dir, const char *path, int flags, unsigned mask, struct statx *facts) {
    look_up(path);
    return syscall(SYS_statx, dir, path, flags, mask, facts);
}

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = va_arg(rest, int);
    va_end(rest);
    if (on("hang-statfs")) hang_statfs();
    look_up(path);
    if (strcmp(path, "/proc/sys/kernel/random/boot_id") == 0 && on("boot")) return openat(faults, "boot", flags);
    if ((flags & O_CREAT) && on("read-only")) return fail(EROFS);
    if ((flags & O_CREAT) && on("too-many-files")) return fail(EMFILE);
    return openat(AT_FDCWD, path, flags, mode);
}

ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t at) {
    hang_while("hang-writes");
    if (on("read-only")) return fail(EROFS);
    if (on("io-error")) return fail(EIO);
    if (on("full") && (len /= 2) < 8) return fail(ENOSPC);
    if (len > 8192 && len < 65536 && on("kill-in-write")) {
        /* The kernel looks for a kill between two pages. */
        syscall(SYS_pwrite64, fd, bytes, 8192 - at % 4096, at);
        kill(getpid(), SIGKILL);
    }
    return syscall(SYS_pwrite64, fd, bytes, len, at);
}

static int is_voter_file(int fd) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, ".voter");
}

int fdatasync(int fd) {
    static _Atomic int count;
    struct stat before;
    char name[64];
    fstat(fd, &before);
    dawdle();
    hang_while("hang");
    if (on("hang-voter-file") && is_voter_file(fd)) hang_while("hang-voter-file");
    if (on("failed-sync")) return fail(EIO);
    if (on("skip-sync")) return 0;
    int result = syscall(SYS_fdatasync, fd);
    snprintf(name, sizeof name, "len.%llu", (unsigned long long)before.st_ino);
    if (result == 0) record(name, before.st_size);
    record("syncs", ++count);
    return result;
}

int fsync(int fd) {
    static int count;
    char name[64];
    dawdle();
    if (on("skip-directory-sync")) return 0;
    if (on("no-directory-sync") && faccessat(fd, ".", F_OK, 0) == 0) return fail(EINVAL);
    /* The links keep each deleted file, so a long test that loses no power does without them. */
    if (on("no-mirror") || faccessat(fd, "appendonly.aof.lock", F_OK, 0) != 0) return syscall(SYS_fsync, fd);
    snprintf(name, sizeof name, "names.%d.%d", getpid(), count++);
    mkdirat(faults, name, 0700);
    int copy = openat(faults, name, O_DIRECTORY);
    DIR *dir = fdopendir(openat(fd, ".", O_DIRECTORY));
    for (struct dirent *entry; (entry = readdir(dir));)
        if (entry->d_name[0] != '.' && linkat(fd, entry->d_name, copy, entry->d_name, 0) != 0 && errno != ENOENT) abort();
    closedir(dir);
    close(copy);
    int result = syscall(SYS_fsync, fd);
    unlinkat(faults, "next", 0);
    if (symlinkat(name, faults, "next") != 0 || renameat(faults, "next", faults, "names") != 0) abort();
    return result;
}
