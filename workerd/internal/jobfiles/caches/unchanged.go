package caches

// A later step of the same CI job cannot count on what this step builds into a cache in the checkout, so the client
// refuses to start it. For that, the outcome names the caches that the command leaves alone, as a lint does. Any
// other cache counts as built into, also if the worker never gets to say.

func (a *Attempt) reportsUnchanged(o *openCache) bool {
	return a.grant.Spec.GetCiRun() != nil && o.inCheckout != ""
}

// noteIfUnchanged is called after scanCopy, and before the job's run is added to the copy. A command that has
// found everything built, as in a rerun, has changed the cache in an earlier job.
func (a *Attempt) noteIfUnchanged(o *openCache) {
	own := o.copy
	if !a.reportsUnchanged(o) || own.Contents.Fingerprint != o.before.Fingerprint {
		return
	}
	run, _ := own.FindRun(a.hashCommand())
	mayHaveBuilt := run.Changed != 0
	if len(own.Runs) == 0 && own.Contents.Files > 0 { // early releases recorded at most the last command
		mayHaveBuilt = own.Command == "" || own.Command == a.hashCommand()
	}
	if !mayHaveBuilt {
		a.noteUnchanged(o)
	}
}

func (a *Attempt) noteUnchanged(o *openCache) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unchanged = append(a.unchanged, o.text)
}

// ListUnchanged returns the value of pb.Outcome.UnchangedCaches, once the caches are closed.
func (a *Attempt) ListUnchanged() []string {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.unchanged
}
