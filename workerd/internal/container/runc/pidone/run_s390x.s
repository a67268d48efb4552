#include "go_asm.h"
#include "textflag.h"

#define SYS_fork 2
#define SYS_write 4
#define SYS_close 6
#define SYS_execve 11
#define SYS_kill 37
#define SYS_fcntl 55
#define SYS_setpgid 57
#define SYS_wait4 114
#define SYS_rt_sigprocmask 175
#define SYS_rt_sigtimedwait 177
#define SYS_exit_group 248
#define SYS_ioctl 54
#define SYS_getpid 20

#define SIG_SETMASK 2
#define SIGCHLD 17
#define F_SETFD 2
#define FD_CLOEXEC 1
#define TIOCSPGRP 0x5410
#define WNOHANG 1
#define WNOHANG_WUNTRACED 3
#define STOPPED 127
#define ENOEXEC 8

#define CALL4(number, a, b, c, d) MOVD d, R5; MOVD c, R4; MOVD b, R3; MOVD a, R2; MOVD $number, R1; SYSCALL

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-8
	MOVD $run<>(SB), R1
	MOVD R1, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. run_amd64.s does the same.
// R15 points to argc, whose place then serves as the only variable.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	MOVD (R15), R7
	ADD  $16, R15, R6      // the command's arguments
	SLD  $3, R7
	ADD  R6, R7            // the environment
	MOVD $-1, R9           // process 1 only receives signals that it blocks or handles
	MOVD R9, (R15)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R15, $0, $8)
	CALL4(SYS_fork, $0, $0, $0, $0)
	MOVD R2, R8            // the command's process
	CMPBEQ R2, $0, child
	CMPBLT R2, $0, failed
	MOVD $const_closedAddress, R2
	CALL4(SYS_close, (R2), $0, $0, $0)

await:
	MOVD   $-1, R9
	MOVD   R9, (R15)
	CALL4(SYS_rt_sigtimedwait, R15, $0, $0, $8)
	CMPBEQ R2, $SIGCHLD, reap
	CMPBLT R2, $0, await
	CMPBEQ R2, $const_Linger, linger
	CALL4(SYS_kill, R8, R2, $0, $0)
	BR     await

linger:
	MOVD $0x7fffffff, R8   // no process has this number
	BR   await

reap:
	CALL4(SYS_wait4, $-1, R15, $WNOHANG_WUNTRACED, $0)
	CMPBLE R2, $0, await
	CMPBNE R2, R8, reap
	MOVBZ  2(R15), R9      // the exit code
	MOVBZ  3(R15), R2
	AND    $127, R2        // the signal
	CMPBEQ R2, $0, ended
	ADD    $128, R2, R9
	CMPBNE R2, $STOPPED, ended
	MOVD   $const_HasStopped, R2
	MOVB   R2, (R15)
	CALL4(SYS_write, $3, R15, $1, $0)
	BR     reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	CMPBGT R2, $0, ended
	CMPBLT R2, $0, exit
	MOVD   $const_HasLeftovers, R2
	MOVB   R2, (R15)
	CALL4(SYS_write, $3, R15, $1, $0)

leftovers:
	CMPBLT R2, $0, exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	BR     leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVW R2, (R15)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, R15, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	MOVD $0, R9
	MOVD R9, (R15)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R15, $0, $8)
	MOVD $const_pathsAddress, R8

try:
	MOVD   (R8), R9
	CMPBEQ R9, $0, failed
	ADD    $8, R8
	CALL4(SYS_execve, R9, R6, R7, $0)
	NEG    R2, R9
	MOVB   R9, (R15)
	CALL4(SYS_write, $3, R15, $1, $0)
	CMPBNE R9, $ENOEXEC, try

failed:
	MOVD $127, R9

exit:
	CALL4(SYS_exit_group, R9, $0, $0, $0)
	BR exit
