#include "go_asm.h"
#include "textflag.h"

#define SYS_write 1
#define SYS_close 3
#define SYS_rt_sigprocmask 14
#define SYS_fork 57
#define SYS_execve 59
#define SYS_wait4 61
#define SYS_kill 62
#define SYS_fcntl 72
#define SYS_setpgid 109
#define SYS_rt_sigtimedwait 128
#define SYS_exit_group 231
#define SYS_ioctl 16
#define SYS_getpid 39

#define SIG_SETMASK 2
#define SIGCHLD 17
#define F_SETFD 2
#define FD_CLOEXEC 1
#define TIOCSPGRP 0x5410
#define WNOHANG 1
#define WNOHANG_WUNTRACED 3
#define STOPPED 127
#define ENOEXEC 8

#define CALL4(number, a, b, c, d) MOVQ a, DI; MOVQ b, SI; MOVQ c, DX; MOVQ d, R10; MOVQ $number, AX; SYSCALL

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-8
	LEAQ run<>(SB), AX
	MOVQ AX, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. The other files do the same.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	MOVQ SP, BX            // points to argc, whose place then serves as the only variable
	MOVQ (BX), AX
	LEAQ 16(BX), R12       // the command's arguments
	LEAQ (R12)(AX*8), R13  // the environment
	MOVQ $-1, (BX)         // process 1 only receives signals that it blocks or handles
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, BX, $0, $8)
	CALL4(SYS_fork, $0, $0, $0, $0)
	MOVQ AX, R8            // the command's process
	CMPQ AX, $0
	JEQ  child
	JLT  failed
	MOVQ $const_closedAddress, AX
	CALL4(SYS_close, (AX), $0, $0, $0)

await:
	MOVQ $-1, (BX)
	CALL4(SYS_rt_sigtimedwait, BX, $0, $0, $8)
	CMPQ AX, $SIGCHLD
	JEQ  reap
	CMPQ AX, $0
	JLT  await
	CMPQ AX, $const_Linger
	JEQ  linger
	CALL4(SYS_kill, R8, AX, $0, $0)
	JMP  await

linger:
	MOVQ $0x7fffffff, R8   // no process has this number
	JMP  await

reap:
	CALL4(SYS_wait4, $-1, BX, $WNOHANG_WUNTRACED, $0)
	CMPQ    AX, $0
	JLE     await
	CMPQ    AX, R8
	JNE     reap
	MOVBQZX 1(BX), R9      // the exit code
	MOVBQZX (BX), AX
	ANDQ    $127, AX       // the signal
	JEQ     ended
	LEAQ    128(AX), R9
	CMPQ    AX, $STOPPED
	JNE     ended
	MOVB    $const_HasStopped, (BX)
	CALL4(SYS_write, $3, BX, $1, $0)
	JMP     reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	CMPQ AX, $0
	JGT  ended
	JLT  exit
	MOVQ $const_HasLeftovers, (BX)
	CALL4(SYS_write, $3, BX, $1, $0)

leftovers:
	CMPQ AX, $0
	JLT  exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	JMP  leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVL AX, (BX)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, BX, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	MOVQ $0, (BX)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, BX, $0, $8)
	MOVQ $const_pathsAddress, R8

try:
	CMPQ (R8), $0
	JEQ  failed
	CALL4(SYS_execve, (R8), R12, R13, $0)
	NEGQ AX
	MOVQ AX, (BX)
	CALL4(SYS_write, $3, BX, $1, $0)
	ADDQ $8, R8
	CMPQ (BX), $ENOEXEC
	JNE  try

failed:
	MOVQ $127, R9

exit:
	CALL4(SYS_exit_group, R9, $0, $0, $0)
	JMP exit
