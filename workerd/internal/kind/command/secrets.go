package command

import (
	"errors"
	"os"
)

// writeSecrets writes the job's secrets to files for the program.
func (a *attempt) writeSecrets() (err error) {
	if len(a.task.Secrets) == 0 {
		return nil
	}
	if a.secrets == nil {
		return errors.New("this worker cannot keep secrets in memory: mount a tmpfs at /dev/shm and restart the worker")
	}
	a.secretDir, err = a.secrets.Make(a.task.Lease, a.task.Secrets, a.user)
	return err
}

func (a *attempt) removeSecrets() {
	if a.secretDir == "" {
		return
	}
	if err := os.RemoveAll(a.secretDir); err != nil {
		a.log.Error("could not remove a job's secrets from memory", "job", a.task.Job, "dir", a.secretDir, "error", err)
	}
}

// visibleDirs returns the directories that the program sees although their parents are hidden.
func (a *attempt) visibleDirs() []string {
	if a.secretDir == "" {
		return []string{a.dir}
	}
	return []string{a.dir, a.secretDir}
}
