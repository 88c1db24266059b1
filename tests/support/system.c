/* Preloaded into a process, this stands in for parts of the system that a test cannot set up. The environment switches them on:
 *
 *   NO_LOCKS      flock fails as on NFS without its lock daemon
 *   NO_HUGE_PAGES the process starts with transparent huge pages turned off, as a supervisor can arrange
 *   NO_DIR_SYNC   the sync of a folder fails as on a broken disk
 *   CLOCK_ERROR   a file with the seconds by which the time of day is wrong
 *   THREADS_MAX   so many threads can be started
 *   BLOCKED_PORTS a connection to one of these IPv4 ports, separated by spaces, fails as behind a firewall that drops it
 *   DETOURS       pairs of IPv4 ports, separated by spaces: a connection to the first of a pair goes to the second
 *   LOOKUP_MS     each lookup of a name takes so long, as when the first name server is dead
 *   ADDRESSES     the IPv4 addresses of the name `many.test`, separated by spaces
 *   HOSTS         a folder with a file for each name that ends in `.group.test`: its address, or `hang`; without a file it is not found
 *   NO_LOCALHOST  while this file exists, the name `localhost` is not found */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

__attribute__((constructor)) static void start(void) {
    if (getenv("NO_HUGE_PAGES")) prctl(PR_SET_THP_DISABLE, 1UL, 0UL, 0UL, 0UL);
}

int flock(int fd, int operation) {
    if (!getenv("NO_LOCKS")) return REAL(flock)(fd, operation);
    errno = ENOLCK;
    return -1;
}

int fsync(int fd) {
    struct stat file;
    if (!getenv("NO_DIR_SYNC") || fstat(fd, &file) != 0 || !S_ISDIR(file.st_mode)) return REAL(fsync)(fd);
    errno = EIO;
    return -1;
}

/* The allocator reads the clock too, so nothing here may allocate. */
int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    const char *path = clock == CLOCK_REALTIME ? getenv("CLOCK_ERROR") : NULL;
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return result;
    char seconds[32] = "";
    if (read(file, seconds, sizeof seconds - 1) > 0) time->tv_sec += atol(seconds);
    close(file);
    return result;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument) {
    static _Atomic int started;
    const char *max = getenv("THREADS_MAX");
    /* The allocator's first thread starts its others at any moment, so they would take different places in each run. */
    char creator[16] = "";
    prctl(PR_GET_NAME, creator);
    if (max && strcmp(creator, "jemalloc_bg_thd") != 0 && started++ >= atoi(max)) return EAGAIN;
    return REAL(pthread_create)(thread, attributes, run, argument);
}

int connect(int fd, const struct sockaddr *to, socklen_t len) {
    char *ports = to->sa_family == AF_INET ? getenv("BLOCKED_PORTS") : NULL;
    while (ports && *ports) {
        if (strtol(ports, &ports, 10) != ntohs(((const struct sockaddr_in *)to)->sin_port)) continue;
        errno = ETIMEDOUT;
        return -1;
    }
    char *detours = to->sa_family == AF_INET ? getenv("DETOURS") : NULL;
    while (detours && *detours) {
        struct sockaddr_in other = *(const struct sockaddr_in *)to;
        long from = strtol(detours, &detours, 10);
        long via = strtol(detours, &detours, 10);
        if (from != ntohs(other.sin_port)) continue;
        other.sin_port = htons(via);
        return syscall(SYS_connect, fd, &other, sizeof other);
    }
    return syscall(SYS_connect, fd, to, len);
}

static int look_up_in_folder(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    char path[4096], address[64];
    snprintf(path, sizeof path, "%s/%s", getenv("HOSTS"), name);
    FILE *file = fopen(path, "r");
    int has_address = file && fscanf(file, "%63s", address) == 1;
    if (file) fclose(file);
    if (has_address && strcmp(address, "hang") != 0) return REAL(getaddrinfo)(address, service, hints, found);
    if (has_address) sleep(30);
    return EAI_AGAIN;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    if (getenv("LOOKUP_MS")) usleep(atoi(getenv("LOOKUP_MS")) * 1000);
    if (name && getenv("NO_LOCALHOST") && !strcmp(name, "localhost") && access(getenv("NO_LOCALHOST"), F_OK) == 0) return EAI_AGAIN;
    if (name && getenv("HOSTS") && strstr(name, ".group.test")) return look_up_in_folder(name, service, hints, found);
    if (!name || strcmp(name, "many.test") != 0) return REAL(getaddrinfo)(name, service, hints, found);
    char *all = strdupa(getenv("ADDRESSES"));
    for (char *address; (address = strsep(&all, " "));) {
        if (REAL(getaddrinfo)(address, service, hints, found) != 0) abort();
        while (*found) found = &(*found)->ai_next;
    }
    return 0;
}
