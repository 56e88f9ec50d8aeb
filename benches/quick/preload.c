// Loaded into the program by .ci/instructions, with LD_PRELOAD.

#include <malloc.h>
#include <stdio.h>
#include <time.h>

// Replaces all clocks with one that advances by 50 ns each time it is read. Workers adapt to the duration of
// turns, so with a real clock the counts would depend on the speed and load of the machine.
int clock_gettime(clockid_t clock, struct timespec *time) {
    static long nanoseconds;
    long now = nanoseconds += 50;
    if (clock == CLOCK_MONOTONIC_COARSE) {
        now -= now % 4000000; // the usual tick of the kernel
    }
    time->tv_sec = 1000000 + now / 1000000000;
    time->tv_nsec = now % 1000000000;
    return 0;
}

// Prints the bytes that are allocated at exit, including the overhead of the allocator.
__attribute__((destructor)) static void print_heap(void) {
    struct mallinfo2 heap = mallinfo2();
    printf("%zu\n", heap.uordblks + heap.hblkhd);
}
