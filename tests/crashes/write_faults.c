/* For LD_PRELOAD: counts the calls that change a head's state or store, and injects a fault at the n-th.
 * strace cannot do that: it counts each system call of each thread separately. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

/* `Fault` and `_Control` of heads.py. */
enum { KILL, ERROR, LASTING_ERROR };
static struct { _Atomic int pid, fault, point, count, skips_drafts; char call[32], path[PATH_MAX]; } *control;
static char state[PATH_MAX], store[PATH_MAX];

__attribute__((constructor)) static void map_control(void) {
    const char *head = getenv("WRITE_FAULTS_HEAD");
    char path[PATH_MAX];
    snprintf(state, sizeof state, "%s/state", head);
    snprintf(store, sizeof store, "%s/store", head);
    snprintf(path, sizeof path, "%s/control", head);
    int fd = open(path, O_RDWR);
    control = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (control == MAP_FAILED) abort();
    close(fd);
}

/* `name` is absolute, relative to the directory `fd`, or empty for `fd` itself. */
static int must_fail(const char *call, int fd, const char *name) {
    if (!control || control->pid != getpid()) return 0;
    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (*name != '/' && readlink(link, path, sizeof path - 2) < 0) return 0;
    if (*name && *path) strcat(path, "/");
    strncat(path, name, sizeof path - strlen(path) - 1);
    if (strstr(path, state) != path && strstr(path, store) != path) return 0;
    /* Most writes fill a draft of a SQLite file, and would crowd the other steps out of a sample. */
    if (control->skips_drafts && strstr(path, state) == path && strstr(path, ".part") && strcmp(call, "fsync")) return 0;
    if (++control->count == control->point) {
        strcpy(control->call, call);
        strcpy(control->path, path);
        if (control->fault == KILL) raise(SIGKILL);
    } else if (control->fault != LASTING_ERROR || strcmp(control->call, call)) {
        return 0;
    }
    errno = EIO;
    return 1;
}

#define REAL(call) ((typeof(&call))dlsym(RTLD_NEXT, #call))
#define WRAP(type, call, fd, name, parameters, arguments) \
    type call parameters { return must_fail(#call, fd, name) ? -1 : REAL(call) arguments; }
#define WRAP_OPEN(call, fd, parameters, arguments) \
    int call parameters { \
        va_list rest; \
        va_start(rest, flags); \
        int creates = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE; \
        mode_t mode = creates ? va_arg(rest, mode_t) : 0; \
        va_end(rest); \
        return creates && must_fail(#call, fd, name) ? -1 : REAL(call) arguments; \
    }
typedef const char *Name;

WRAP_OPEN(open64, AT_FDCWD, (Name name, int flags, ...), (name, flags, mode))
WRAP_OPEN(openat64, fd, (int fd, Name name, int flags, ...), (fd, name, flags, mode))
WRAP(ssize_t, write, fd, "", (int fd, const void *data, size_t size), (fd, data, size))
WRAP(ssize_t, pwrite64, fd, "", (int fd, const void *data, size_t size, off64_t at), (fd, data, size, at))
WRAP(int, fsync, fd, "", (int fd), (fd))
WRAP(int, fdatasync, fd, "", (int fd), (fd))
WRAP(int, fchmod, fd, "", (int fd, mode_t mode), (fd, mode))
WRAP(int, ftruncate64, fd, "", (int fd, off64_t size), (fd, size))
WRAP(int, fallocate, fd, "", (int fd, int mode, off_t at, off_t size), (fd, mode, at, size))
WRAP(int, fallocate64, fd, "", (int fd, int mode, off64_t at, off64_t size), (fd, mode, at, size))
WRAP(int, mkdir, AT_FDCWD, name, (Name name, mode_t mode), (name, mode))
WRAP(int, mkdirat, fd, name, (int fd, Name name, mode_t mode), (fd, name, mode))
WRAP(int, rmdir, AT_FDCWD, name, (Name name), (name))
WRAP(int, unlink, AT_FDCWD, name, (Name name), (name))
WRAP(int, unlinkat, fd, name, (int fd, Name name, int flags), (fd, name, flags))
WRAP(int, symlink, AT_FDCWD, name, (Name old, Name name), (old, name))
WRAP(int, link, AT_FDCWD, name, (Name old, Name name), (old, name))
WRAP(int, linkat, fd, name, (int from, Name old, int fd, Name name, int flags), (from, old, fd, name, flags))
WRAP(int, rename, AT_FDCWD, name, (Name old, Name name), (old, name))
WRAP(int, renameat, fd, name, (int from, Name old, int fd, Name name), (from, old, fd, name))
WRAP(int, renameat2, fd, name, (int from, Name old, int fd, Name name, unsigned flags), (from, old, fd, name, flags))
