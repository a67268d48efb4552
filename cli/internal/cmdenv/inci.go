package cmdenv

// IsInCI reports whether the environment is that of a CI system.
func IsInCI(get func(variable string) string) bool {
	for _, system := range CISystems {
		if get(system.Variable) == "true" {
			return true
		}
	}
	return IsInJenkins(get) || get("CI") != ""
}

// IsInJenkins reports whether the environment is that of a step of Jenkins.
func IsInJenkins(get func(variable string) string) bool {
	return get("JENKINS_URL") != "" || get("JENKINS_HOME") != ""
}
