/*
 * An LD_PRELOAD library that makes C library calls fail or hang, as they do on some systems.
 * A macro defined at compile time selects the fault.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#ifdef NO_DIRECTORY_FSYNC
static int sync_unless_directory(const char *name, int fd) {
    struct stat found;
    int (*next)(int) = dlsym(RTLD_NEXT, name);
    if (fstat(fd, &found) == 0 && S_ISDIR(found.st_mode)) {
        errno = EINVAL;
        return -1;
    }
    return next(fd);
}
int fsync(int fd) { return sync_unless_directory("fsync", fd); }
int fdatasync(int fd) { return sync_unless_directory("fdatasync", fd); }
#endif

#ifdef NO_IPV6
int socket(int domain, int type, int protocol) {
    int (*next)(int, int, int) = dlsym(RTLD_NEXT, "socket");
    if (domain == AF_INET6) {
        errno = EAFNOSUPPORT;
        return -1;
    }
    return next(domain, type, protocol);
}
#endif

#ifdef SLOW_DNS
/*
 * Hangs on names that contain ".test". Creates the file "looking-up" first, so that a test can wait
 * until the lookup has started.
 */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    int (*next)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    if (name && strstr(name, ".test")) {
        close(open("looking-up", O_CREAT | O_WRONLY, 0600));
        sleep(3600);
        return EAI_AGAIN;
    }
    return next(name, service, hints, found);
}
#endif

#ifdef HOLD_BATCH
/* Writes a raised SO_RCVLOWAT to the file "batch", and hangs until a test removes that file. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t len) {
    int (*next)(int, int, int, const void *, socklen_t) = dlsym(RTLD_NEXT, "setsockopt");
    int result = next(fd, level, name, value, len);
    static int has_held;
    if (level == SOL_SOCKET && name == SO_RCVLOWAT && *(const int *)value > 1 && !has_held++) {
        int file = open("batch", O_CREAT | O_WRONLY, 0600);
        dprintf(file, "%d", *(const int *)value);
        close(file);
        while (access("batch", F_OK) == 0) {
            usleep(1000);
        }
    }
    return result;
}
#endif
