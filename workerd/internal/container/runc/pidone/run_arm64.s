#include "go_asm.h"
#include "textflag.h"

#define SYS_fcntl 25
#define SYS_close 57
#define SYS_write 64
#define SYS_exit_group 94
#define SYS_kill 129
#define SYS_rt_sigprocmask 135
#define SYS_rt_sigtimedwait 137
#define SYS_setpgid 154
#define SYS_clone 220
#define SYS_execve 221
#define SYS_wait4 260
#define SYS_ioctl 29
#define SYS_getpid 172

#define SIG_SETMASK 2
#define SIGCHLD 17
#define F_SETFD 2
#define FD_CLOEXEC 1
#define TIOCSPGRP 0x5410
#define WNOHANG 1
#define WNOHANG_WUNTRACED 3
#define STOPPED 127
#define ENOEXEC 8

#define CALL4(number, a, b, c, d) MOVD d, R3; MOVD c, R2; MOVD b, R1; MOVD a, R0; MOVD $number, R8; SVC

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-8
	MOVD $run<>(SB), R0
	MOVD R0, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. run_amd64.s does the same.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	MOVD RSP, R19          // points to argc, whose place then serves as the only variable
	MOVD (R19), R0
	ADD  $16, R19, R20     // the command's arguments
	ADD  R0<<3, R20, R21   // the environment
	MOVD $-1, R22          // process 1 only receives signals that it blocks or handles
	MOVD R22, (R19)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R19, $0, $8)
	CALL4(SYS_clone, $SIGCHLD, $0, $0, $0)
	MOVD R0, R23           // the command's process
	CMP  $0, R0
	BEQ  child
	BLT  failed
	MOVD $const_closedAddress, R0
	CALL4(SYS_close, (R0), $0, $0, $0)

await:
	MOVD R22, (R19)
	CALL4(SYS_rt_sigtimedwait, R19, $0, $0, $8)
	CMP  $SIGCHLD, R0
	BEQ  reap
	CMP  $0, R0
	BLT  await
	CMP  $const_Linger, R0
	BEQ  linger
	CALL4(SYS_kill, R23, R0, $0, $0)
	B    await

linger:
	MOVD $0x7fffffff, R23  // no process has this number
	B    await

reap:
	CALL4(SYS_wait4, $-1, R19, $WNOHANG_WUNTRACED, $0)
	CMP   $0, R0
	BLE   await
	CMP   R23, R0
	BNE   reap
	MOVBU 1(R19), R24      // the exit code
	MOVBU (R19), R0
	ANDS  $127, R0         // the signal
	BEQ   ended
	ADD   $128, R0, R24
	CMP   $STOPPED, R0
	BNE   ended
	MOVD  $const_HasStopped, R0
	MOVB  R0, (R19)
	CALL4(SYS_write, $3, R19, $1, $0)
	B     reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	CMP  $0, R0
	BGT  ended
	BLT  exit
	MOVD $const_HasLeftovers, R0
	MOVB R0, (R19)
	CALL4(SYS_write, $3, R19, $1, $0)

leftovers:
	CMP $0, R0
	BLT exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	B   leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVW R0, (R19)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, R19, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	MOVD ZR, (R19)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R19, $0, $8)
	MOVD $const_pathsAddress, R23

try:
	MOVD.P 8(R23), R24
	CBZ    R24, failed
	CALL4(SYS_execve, R24, R20, R21, $0)
	NEG    R0, R24
	MOVD   R24, (R19)
	CALL4(SYS_write, $3, R19, $1, $0)
	CMP    $ENOEXEC, R24
	BNE    try

failed:
	MOVD $127, R24

exit:
	CALL4(SYS_exit_group, R24, $0, $0, $0)
	B exit
