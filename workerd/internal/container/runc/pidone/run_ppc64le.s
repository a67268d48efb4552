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
#define SYS_rt_sigprocmask 174
#define SYS_rt_sigtimedwait 176
#define SYS_exit_group 234
#define SYS_ioctl 54
#define SYS_getpid 20

#define SIG_SETMASK 2
#define SIGCHLD 17
#define F_SETFD 2
#define FD_CLOEXEC 1
#define TIOCSPGRP -0x7ffb8b8a // 0x80047476 in 32 bits
#define WNOHANG 1
#define WNOHANG_WUNTRACED 3
#define STOPPED 127
#define ENOEXEC 8

// A call that fails sets the overflow bit and returns a positive number. Afterwards R0 is 0 again,
// as the assembler expects.
#define CALL4(number, a, b, c, d) MOVD d, R6; MOVD c, R5; MOVD b, R4; MOVD a, R3; SYSCALL $number

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-8
	MOVD $run<>(SB), R3
	MOVD R3, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. run_amd64.s does the same.
// R1 points to argc, whose place then serves as the only variable.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	XOR  R0, R0
	MOVD (R1), R15
	ADD  $16, R1, R14      // the command's arguments
	SLD  $3, R15
	ADD  R14, R15          // the environment
	MOVD $-1, R16          // process 1 only receives signals that it blocks or handles
	MOVD R16, (R1)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R1, $0, $8)
	CALL4(SYS_fork, $0, $0, $0, $0)
	BVS  failed
	MOVD R3, R17           // the command's process
	CMP  R3, $0
	BEQ  child
	MOVD $const_closedAddress, R3
	CALL4(SYS_close, (R3), $0, $0, $0)

await:
	MOVD R16, (R1)
	CALL4(SYS_rt_sigtimedwait, R1, $0, $0, $8)
	BVS  await
	CMP  R3, $SIGCHLD
	BEQ  reap
	CMP  R3, $const_Linger
	BEQ  linger
	CALL4(SYS_kill, R17, R3, $0, $0)
	BR   await

linger:
	MOVD $0x7fff0000, R17  // no process has this number
	BR   await

reap:
	CALL4(SYS_wait4, $-1, R1, $WNOHANG_WUNTRACED, $0)
	BVS   await
	CMP   R3, $0
	BEQ   await
	CMP   R3, R17
	BNE   reap
	MOVBZ 1(R1), R18       // the exit code
	MOVBZ (R1), R3
	ANDCC $127, R3         // the signal
	BEQ   ended
	ADD   $128, R3, R18
	CMP   R3, $STOPPED
	BNE   ended
	MOVD  $const_HasStopped, R3
	MOVB  R3, (R1)
	CALL4(SYS_write, $3, R1, $1, $0)
	BR    reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	BVS  exit
	CMP  R3, $0
	BNE  ended
	MOVD $const_HasLeftovers, R3
	MOVB R3, (R1)
	CALL4(SYS_write, $3, R1, $1, $0)

leftovers:
	BVS exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	BR  leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVW R3, (R1)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, R1, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	MOVD R0, (R1)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, R1, $0, $8)
	MOVD $const_pathsAddress, R17

try:
	MOVD (R17), R18
	CMP  R18, $0
	BEQ  failed
	ADD  $8, R17
	CALL4(SYS_execve, R18, R14, R15, $0)
	MOVD R3, R18
	MOVB R18, (R1)
	CALL4(SYS_write, $3, R1, $1, $0)
	CMP  R18, $ENOEXEC
	BNE  try

failed:
	MOVD $127, R18

exit:
	CALL4(SYS_exit_group, R18, $0, $0, $0)
	BR exit
