/*
 * An LD_PRELOAD library that makes C library calls fail or hang, as they do on some systems.
 * A macro defined at compile time selects the fault.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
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
