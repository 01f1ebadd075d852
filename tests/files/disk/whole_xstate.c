/* For LD_PRELOAD in user-mode-linux. Its buffer for the extended registers has a fixed size, but the host accepts only
 * the whole area. That is larger on a processor with AMX, where the kernel would panic at its first process. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <sys/uio.h>
#include <linux/ptrace.h>

static long (*real)(int, int, void *, void *);

__attribute__((constructor)) static void find_real(void) { real = dlsym(RTLD_NEXT, "ptrace"); }

long ptrace(int request, int pid, void *address, void *data) {
    static char area[65536]; /* The kernel's stacks are small, and it has one processor. */
    struct iovec *part = data, whole = {area, sizeof area};
    if (request != PTRACE_SETREGSET || address != (void *)NT_X86_XSTATE) return real(request, pid, address, data);
    if (real(PTRACE_GETREGSET, pid, address, &whole) < 0) return -1;
    __builtin_memcpy(area, part->iov_base, part->iov_len);
    return real(request, pid, address, &whole);
}
