//go:build linux

package engine

import (
	"slices"
	"strings"
)

// defaultPath is used if the image sets no PATH.
const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// Environment is a container's variables, as NAME=VALUE. It has each name once.
type Environment []string

// With returns a copy in which the variables are set.
func (env Environment) With(variables ...string) Environment {
	env = slices.Clone(env)
	for _, v := range variables {
		if i := env.findName(v); i >= 0 {
			env[i] = v
		} else {
			env = append(env, v)
		}
	}
	return env
}

// WithDefaults returns a copy of env with the given variables and a default PATH added, where they
// are not set already. The first value of a name wins.
func (env Environment) WithDefaults(variables []string) Environment {
	env = slices.Clone(env)
	for _, v := range slices.Concat(variables, []string{defaultPath}) {
		if env.findName(v) < 0 {
			env = append(env, v)
		}
	}
	return env
}

func (env Environment) findName(variable string) int {
	name, _, _ := strings.Cut(variable, "=")
	return slices.IndexFunc(env, func(set string) bool { return strings.HasPrefix(set, name+"=") })
}
