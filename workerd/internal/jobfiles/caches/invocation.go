package caches

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/internal/protocol/tagrun"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// make compares only file times, so it keeps an output that was built with other flags. For a cache in the checkout,
// sources therefore get their old times only if the same command, with the same variables, last built there.
// A run for a tag never counts as the same: its build may ask git for the version.

// isForTag reports whether the job is part of a CI run for a tag.
func (a *Attempt) isForTag() bool { return tagrun.IsTag(a.grant.Files.GetCacheBranch()) }

// describeInvocation returns the job's command and variables. The directory and the image are in State.Project.
func (a *Attempt) describeInvocation() *dirstore.Invocation {
	s := a.grant.Spec
	command := cmp.Or(s.GetCommand(), s.GetSandbox().GetCommand())
	custom := s.GetCustom()
	own := &dirstore.Invocation{
		Command:   hashText(stablefmt.Sprintf("%q %q %q %q %q", command.GetArgv(), s.GetPrepare(), s.GetPlatform(), custom.GetKind(), custom.GetPayload())),
		Variables: map[string]string{},
		IsForTag:  a.isForTag(),
	}
	for _, v := range command.GetEnv() {
		own.Variables[v.GetName()] = hashText(v.GetValue())
	}
	return own
}

func hashText(text string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text))) }

// isSameInvocation reports whether the job may use outputs that last, which may be nil, has built.
func (a *Attempt) isSameInvocation(last *dirstore.Invocation) bool {
	return describeDifference(last, a.describeInvocation(), "") == ""
}

// isOfOtherCommand reports whether a cache in the checkout was last built in with another command or other variables.
func (c *Caches) isOfOtherCommand(o *openCache) bool { return c.explainOtherCommand(o) != "" }

// explainOtherCommand returns why isOfOtherCommand holds, or "". A new workspace nearly always has another command than
// CI, whose outputs it takes as a user's own checkout would.
func (c *Caches) explainOtherCommand(o *openCache) string {
	if o.inCheckout == "" || len(o.sources) == 0 || c.attempt.hasWorkspace() {
		return ""
	}
	return describeDifference(o.copy.BuiltBy, c.attempt.describeInvocation(), o.text)
}

// describeDifference says why a job must not use the outputs that last has built in a cache, or returns "".
func describeDifference(last, own *dirstore.Invocation, cache string) string {
	const advice = "; give each command, and each entry of a matrix, its own --cache-key"
	switch {
	case own.IsForTag:
		return "this run is for a tag, so it must not reuse the outputs in " + cache
	case last == nil:
		return "an earlier release has not recorded which command last built in " + cache
	case last.IsForTag:
		return "a run for a tag last built in " + cache
	case last.Command != own.Command:
		return "another command last built in " + cache + advice
	}
	all := slices.Concat(slices.Collect(maps.Keys(last.Variables)), slices.Collect(maps.Keys(own.Variables)))
	differing := slices.DeleteFunc(all, func(name string) bool { return last.Variables[name] == own.Variables[name] })
	if len(differing) == 0 {
		return ""
	}
	slices.Sort(differing)
	return fmt.Sprintf("the last build in %s had another value of %s%s", cache, logline.DescribeNames(slices.Compact(differing)), advice)
}
