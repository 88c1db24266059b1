/* Preloaded into servers, this counts their syncs, and makes each slower, as on a disk behind a network.
 * The file $SYNCS has two 64-bit numbers: the count, and the delay in microseconds. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static uint64_t *shared;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("SYNCS"), O_RDWR);
    shared = mmap(NULL, 16, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) abort();
    close(file);
}

static int sync_by(long call, int fd) {
    __atomic_add_fetch(&shared[0], 1, __ATOMIC_RELAXED);
    if (shared[1] > 0) usleep(shared[1]);
    return syscall(call, fd);
}

int fdatasync(int fd) { return sync_by(SYS_fdatasync, fd); }

int fsync(int fd) { return sync_by(SYS_fsync, fd); }
