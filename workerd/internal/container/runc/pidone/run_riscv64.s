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

#define CALL4(number, a, b, c, d) MOV d, A3; MOV c, A2; MOV b, A1; MOV a, A0; MOV $number, A7; ECALL

// func findCode() *[codeSize]byte
TEXT ·findCode(SB), NOSPLIT, $0-8
	MOV $run<>(SB), A0
	MOV A0, ret+0(FP)
	RET

// run is the whole program. It must not refer to other symbols. run_amd64.s does the same.
TEXT run<>(SB), NOSPLIT|NOFRAME, $0
	MOV  X2, S2            // points to argc, whose place then serves as the only variable
	MOV  (S2), T0
	ADD  $16, S2, S3       // the command's arguments
	SLL  $3, T0
	ADD  T0, S3, S4        // the environment
	MOV  $-1, S5           // process 1 only receives signals that it blocks or handles
	MOV  S5, (S2)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, S2, $0, $8)
	CALL4(SYS_clone, $SIGCHLD, $0, $0, $0)
	MOV  A0, S6            // the command's process
	BEQZ A0, child
	BLTZ A0, failed
	MOV  $const_closedAddress, A0
	CALL4(SYS_close, (A0), $0, $0, $0)

await:
	MOV  S5, (S2)
	CALL4(SYS_rt_sigtimedwait, S2, $0, $0, $8)
	MOV  $SIGCHLD, T0
	BEQ  A0, T0, reap
	BLTZ A0, await
	MOV  $const_Linger, T0
	BEQ  A0, T0, linger
	CALL4(SYS_kill, S6, A0, $0, $0)
	JMP  await

linger:
	MOV $0x7ffff000, S6    // no process has this number
	JMP await

reap:
	CALL4(SYS_wait4, $-1, S2, $WNOHANG_WUNTRACED, $0)
	BLEZ  A0, await
	BNE   A0, S6, reap
	MOVBU 1(S2), S7        // the exit code
	MOVBU (S2), T0
	AND   $127, T0         // the signal
	BEQZ  T0, ended
	ADD   $128, T0, S7
	MOV   $STOPPED, T1
	BNE   T0, T1, ended
	MOV   $const_HasStopped, T0
	MOVB  T0, (S2)
	CALL4(SYS_write, $3, S2, $1, $0)
	JMP   reap

ended:
	CALL4(SYS_wait4, $-1, $0, $WNOHANG, $0)
	BGTZ A0, ended
	BLTZ A0, exit
	MOV  $const_HasLeftovers, T0
	MOVB T0, (S2)
	CALL4(SYS_write, $3, S2, $1, $0)

leftovers:
	BLTZ A0, exit
	CALL4(SYS_wait4, $-1, $0, $0, $0)
	JMP  leftovers

child:
	CALL4(SYS_setpgid, $0, $0, $0, $0)
	CALL4(SYS_getpid, $0, $0, $0, $0)
	MOVW A0, (S2)
	CALL4(SYS_ioctl, $0, $TIOCSPGRP, S2, $0) // while SIGTTOU is blocked; it fails without a terminal
	CALL4(SYS_fcntl, $3, $F_SETFD, $FD_CLOEXEC, $0)
	MOV ZERO, (S2)
	CALL4(SYS_rt_sigprocmask, $SIG_SETMASK, S2, $0, $8)
	MOV $const_pathsAddress, S6

try:
	MOV  (S6), S7
	BEQZ S7, failed
	ADD  $8, S6
	CALL4(SYS_execve, S7, S3, S4, $0)
	NEG  A0, S7
	MOVB S7, (S2)
	CALL4(SYS_write, $3, S2, $1, $0)
	MOV  $ENOEXEC, T0
	BNE  S7, T0, try

failed:
	MOV $127, S7

exit:
	CALL4(SYS_exit_group, S7, $0, $0, $0)
	JMP exit
