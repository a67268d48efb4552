package proclist

// Shell is the shell that a job has started for a person.
type Shell struct {
	Ancestor int // a process from which all processes of the job descend

	pid int // 0: it has not been found yet
}

// ShellState says what a shell is doing.
type ShellState struct {
	IsAtPrompt bool
	Reader     int    // the shell that has the terminal, which may be one in the first
	Activity   string // it is another text whenever the shell has run in between
}
