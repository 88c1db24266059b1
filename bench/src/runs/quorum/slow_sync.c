/* Preloaded into a server, this makes each sync of a file's data 2 ms slower, as on a disk behind a network. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
    usleep(2000);
    return syscall(SYS_fdatasync, fd);
}
