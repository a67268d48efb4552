package jobdir

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// reservedPrefix begins the names that only the worker sets.
const reservedPrefix = "WEIR_"

// CheckVariableName refuses a name that a shell could not use, or that is reserved for the worker.
func CheckVariableName(name string) error {
	const digits, letters = "0123456789", "_ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	switch {
	case name == "" || strings.Trim(name, letters+digits) != "" || strings.ContainsAny(name[:1], digits):
		return errors.New("use a name of letters, digits and underscores")
	case strings.HasPrefix(FoldName(name), reservedPrefix):
		return fmt.Errorf("names that begin with %s are reserved for the worker", reservedPrefix)
	}
	return nil
}

// FoldName returns the form in which the system compares the names of variables.
func FoldName(name string) string {
	if runtime.GOOS == "windows" {
		return strings.ToUpper(name)
	}
	return name
}

// CheckPassEnv refuses values of --pass-env that are not names of variables, such as NAME=VALUE.
func CheckPassEnv(names []string) error {
	for _, name := range names {
		if err := CheckVariableName(name); err != nil {
			return misconfig.Errorf("pass variable %q to jobs (--pass-env): %w; its value comes from weir's own environment", name, err)
		}
	}
	return nil
}

// LookUpPassed returns the named environment variables of this process, as NAME=VALUE. Missing ones
// are not an error, so that several machines can share the list.
func LookUpPassed(names []string) (env []string) {
	for _, name := range names {
		if value, isSet := os.LookupEnv(name); isSet {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// FormatVariables returns variables as NAME=VALUE.
func FormatVariables(list []*pb.EnvVar) (env []string) {
	for _, v := range list {
		env = append(env, v.GetName()+"="+v.GetValue())
	}
	return env
}

// Variables returns the variables of the CI run, the program's own, and those that describe the attempt. A later
// one overrides an earlier one. It takes the paths at which the program sees its checkout and its secrets; the latter is "" if it has none.
func (a *Attempt) Variables(own []*pb.EnvVar, checkout, secrets string) []string {
	t := a.Task
	env := FormatVariables(slices.Concat(t.Spec.GetCiRun().GetVariables(), own))
	env = append(env, "WEIR_JOB_ID="+t.Job, "WEIR_ATTEMPT="+strconv.Itoa(t.Attempt), "WEIR_POOL="+t.Pool, "WEIR_CHECKOUT="+checkout)
	if secrets != "" {
		env = append(env, "WEIR_SECRETS="+secrets)
	}
	if repo := t.Spec.GetGit(); repo != nil {
		env = append(env, "WEIR_REPO="+repo.GetUrl(), "WEIR_COMMIT="+repo.GetCommits()[0], "WEIR_COMMITS="+strings.Join(repo.GetCommits(), " "))
	}
	return env
}
