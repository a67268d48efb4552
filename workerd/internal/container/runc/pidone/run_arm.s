#include "go_asm.h"
#include "textflag.h"

#define SYS_fork 2
#define SYS_write 4
#define SYS_close 6
#define SYS_execve 11
#define SYS_getpid 20
#define SYS_kill 37
#define SYS_ioctl 54
#define SYS_fcntl 55
#define SYS_setpgid 57
#define SYS_wait4 114
#define SYS_rt_sigprocmask 175
#define SYS_rt_sigtimedwait 177
#define SYS_exit_group 248

#define SIG_SETMASK 2
#define SIGCHLD 17
#define F_SETFD 2
#define FD_CLOEXEC 1
#define TIOCSPGRP 0x5410
#define WNOHANG 1
#define WNOHANG_WUNTRACED 3
#define STOPPED 127
#define ENOEXEC 8

#define CALL4(number, a, b, c, d) MOVW d, R3; MOVW c, R2; MOVW b, R1; MOVW a, R0; MOVW $number, R7; SWI $0
#define SET_SIGNALS(bits) MOVW bits, R0; MOVW R0, (R4); MOVW R0, 4(R4)

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-4
	MOVW $run<>(SB), R0
	MOVW R0, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. run_amd64.s does the same.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	MOVW R13, R4           // points to argc and argv[0], whose place then serves as the only variable
	MOVW (R4), R0
	ADD  $8, R4, R5        // the command's arguments
	ADD  R0<<2, R5, R6     // the environment
	SET_SIGNALS($-1)       // process 1 only receives signals that it blocks or handles
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R4, $0, $8)
	CALL4(SYS_fork, $0, $0, $0, $0)
	MOVW R0, R8            // the command's process
	CMP  $0, R0
	BEQ  child
	BLT  failed
	MOVW $const_closedAddress, R0
	CALL4(SYS_close, (R0), $0, $0, $0)

await:
	SET_SIGNALS($-1)
	CALL4(SYS_rt_sigtimedwait, R4, $0, $0, $8)
	CMP  $SIGCHLD, R0
	BEQ  reap
	CMP  $0, R0
	BLT  await
	CMP  $const_Linger, R0
	BEQ  linger
	CALL4(SYS_kill, R8, R0, $0, $0)
	B    await

linger:
	MOVW $0x7fffffff, R8   // no process has this number
	B    await

reap:
	CALL4(SYS_wait4, $-1, R4, $WNOHANG_WUNTRACED, $0)
	CMP   $0, R0
	BLE   await
	CMP   R8, R0
	BNE   reap
	MOVBU 1(R4), R9        // the exit code
	MOVBU (R4), R0
	AND.S $127, R0         // the signal
	BEQ   ended
	ADD   $128, R0, R9
	CMP   $STOPPED, R0
	BNE   ended
	MOVW  $const_HasStopped, R0
	MOVB  R0, (R4)
	CALL4(SYS_write, $3, R4, $1, $0)
	B     reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	CMP  $0, R0
	BGT  ended
	BLT  exit
	MOVW $const_HasLeftovers, R0
	MOVB R0, (R4)
	CALL4(SYS_write, $3, R4, $1, $0)

leftovers:
	CMP $0, R0
	BLT exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	B   leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVW R0, (R4)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, R4, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	SET_SIGNALS($0)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R4, $0, $8)
	MOVW $const_pathsAddress, R8

try:
	MOVW.P 8(R8), R9
	CMP    $0, R9
	BEQ    failed
	CALL4(SYS_execve, R9, R5, R6, $0)
	RSB    $0, R0, R9
	MOVW   R9, (R4)
	CALL4(SYS_write, $3, R4, $1, $0)
	CMP    $ENOEXEC, R9
	BNE    try

failed:
	MOVW $127, R9

exit:
	CALL4(SYS_exit_group, R9, $0, $0, $0)
	B exit
