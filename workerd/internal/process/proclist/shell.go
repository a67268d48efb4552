package proclist

// Shell is the shell that a job has started for a person.
type Shell struct {
	Ancestor int // a process from which all processes of the job descend

	pid int // the shell's process id; 0: it has not been found yet
}

// ShellState says what a shell is doing.
type ShellState struct {
	IsAtPrompt bool
	Reader     int    // pid of the shell that has the terminal, which may be a shell started inside the first one
	Activity   string // a token that differs between two states if the shell has run in between
}
