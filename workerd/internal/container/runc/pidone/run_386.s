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
#define SYS_exit_group 252

#define SIG_SETMASK 2
#define SIGCHLD 17
#define F_SETFD 2
#define FD_CLOEXEC 1
#define TIOCSPGRP 0x5410
#define WNOHANG 1
#define WNOHANG_WUNTRACED 3
#define STOPPED 127
#define ENOEXEC 8

#define CALL4(number, a, b, c, d) MOVL a, BX; MOVL b, CX; MOVL c, DX; MOVL d, SI; MOVL $number, AX; INT $0x80
#define SET_SIGNALS(bits) MOVL bits, (BP); MOVL bits, 4(BP)

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-4
	LEAL run<>(SB), AX
	MOVL AX, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. run_amd64.s does the same.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	MOVL SP, BP
	SUBL $8, BP            // points to the only variable; argc follows it
	SET_SIGNALS($-1)       // process 1 only receives signals that it blocks or handles
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, BP, $0, $8)
	CALL4(SYS_fork, $0, $0, $0, $0)
	MOVL AX, DI            // the command's process, and later its exit code
	CMPL AX, $0
	JEQ  child
	JLT  failed
	MOVL $const_closedAddress, AX
	CALL4(SYS_close, (AX), $0, $0, $0)

await:
	SET_SIGNALS($-1)
	CALL4(SYS_rt_sigtimedwait, BP, $0, $0, $8)
	CMPL AX, $SIGCHLD
	JEQ  reap
	CMPL AX, $0
	JLT  await
	CMPL AX, $const_Linger
	JEQ  linger
	CALL4(SYS_kill, DI, AX, $0, $0)
	JMP  await

linger:
	MOVL $0x7fffffff, DI   // no process has this number
	JMP  await

reap:
	CALL4(SYS_wait4, $-1, BP, $WNOHANG_WUNTRACED, $0)
	CMPL    AX, $0
	JLE     await
	CMPL    AX, DI
	JNE     reap
	MOVBLZX (BP), AX
	ANDL    $127, AX       // the signal
	CMPL    AX, $STOPPED
	JEQ     stopped
	MOVBLZX 1(BP), DI      // the exit code
	CMPL    AX, $0
	JEQ     ended
	LEAL    128(AX), DI
	JMP     ended

stopped:
	MOVL $const_HasStopped, (BP)
	CALL4(SYS_write, $3, BP, $1, $0)
	JMP  reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	CMPL AX, $0
	JGT  ended
	JLT  exit
	MOVL $const_HasLeftovers, (BP)
	CALL4(SYS_write, $3, BP, $1, $0)

leftovers:
	CMPL AX, $0
	JLT  exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	JMP  leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVL AX, (BP)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, BP, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	SET_SIGNALS($0)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, BP, $0, $8)
	MOVL $const_pathsAddress, DI

try:
	CMPL (DI), $0
	JEQ  failed
	MOVL 8(BP), AX
	LEAL 16(BP), CX        // the command's arguments
	LEAL (CX)(AX*4), DX    // the environment
	CALL4(SYS_execve, (DI), CX, DX, $0)
	NEGL AX
	MOVL AX, (BP)
	CALL4(SYS_write, $3, BP, $1, $0)
	ADDL $8, DI
	CMPL (BP), $ENOEXEC
	JNE  try

failed:
	MOVL $127, DI

exit:
	CALL4(SYS_exit_group, DI, $0, $0, $0)
	JMP exit
