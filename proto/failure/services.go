package failure

// serviceLines tracks the lines that a worker writes about a job's services. The services' last
// output comes after the build's own last lines and would push them out of the excerpt. So that
// output is used only if the build has printed nothing.
type serviceLines struct {
	areReady       bool
	hasBuildOutput bool
	prefix         string // the prefix of the service output that is being hidden, or ""
}

var (
	readyService  = re(`^\[service \S+ (answers on port|exposes no TCP port)`)
	serviceOutput = re(`^\[service (\S+) (ran until the job ended)?.*; (its last output follows|it has printed nothing)\]$`)
)

// isHiding reports whether the next line of the log is to be left out of the excerpt.
func (s *serviceLines) isHiding(text []byte) bool {
	if s.prefix != "" && hasAnyPrefix(text, s.prefix) {
		return true
	}
	s.prefix = ""
	if !hasAnyPrefix(text, "[service ") {
		s.hasBuildOutput = s.hasBuildOutput || s.areReady
		return false
	}
	s.areReady = s.areReady || readyService.Match(text)
	m := serviceOutput.FindSubmatch(text)
	hasOutlivedJob := m != nil && len(m[2]) > 0
	if hasOutlivedJob || (m != nil && s.hasBuildOutput) {
		s.prefix = string(m[1]) + " |"
	}
	return hasOutlivedJob
}
