//go:build linux

package docker

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// This file decides from an engine's error text who is to blame. A *jobfault.Failure is the build's own: a
// step exited with an error, no transfer was involved, or a registry said that the image does not exist or
// access is denied. Any other failed transfer, and a broken connection to the engine, is a *TransientError,
// which is tried again.

// TransientError is a failure that may be temporary and is not the build's fault: the engine disconnected,
// or a registry gave no answer or an unusable one.
type TransientError struct {
	Text   string
	Remote string // the image or URL that the engine was transferring; "": unknown
}

func (e *TransientError) Error() string { return e.Text }

// classifyError decides whether the build is to blame for a failed build or push. of is the image or URL
// that the engine was transferring; "" if there was none. Only known build errors become a Failure, because
// network errors cannot all be listed.
func classifyError(reason, of string) error {
	reason = oneLine(reason)
	if code := exitCode(reason); code != 0 {
		return &jobfault.Failure{Text: reason, ExitCode: code}
	}
	if of == "" || isPermanentFailure(withoutNames(reason, of)) {
		return &jobfault.Failure{Text: reason, Remote: of}
	}
	return &TransientError{Text: reason, Remote: of}
}

// exitCodePattern matches the ways in which engines report a step's exit code, after its command.
var exitCodePattern = lazyregexp.New(
	`^(?:.*: )?(?:process ".*" did not complete successfully: exit code: |executor failed running \[.*\]: exit code: |The command '.*' returned a non-zero code: )([0-9]+)$`)

// exitCode returns the exit code of a step's program. Text in the step's command never counts.
func exitCode(reason string) int {
	m := exitCodePattern.FindStringSubmatch(reason)
	if m == nil {
		return 0
	}
	code, err := strconv.Atoi(m[1])
	if err != nil {
		return 0
	}
	return code
}

// Registry answers that fail a build permanently: the image does not exist, or access is denied. The
// registry protocol defines them, so the list can be complete.
var (
	rejectedPattern = lazyregexp.New(
		`(?i)not found|does not exist|manifest unknown|name unknown|invalid reference|no match for platform|does not (match|provide) the specified platform|^no such image: |no matching manifest|status.*: 4[0-9][0-9]\b|response status 4[0-9][0-9]\b`)
	deniedPattern = lazyregexp.New(
		`(?i): 40[13] (unauthorized|forbidden)|authentication required|no basic auth credentials|insufficient_scope|access denied|denied: requested access|unauthorized: `)
	// retryablePattern matches answers after which the build may succeed later, or on another worker.
	retryablePattern = lazyregexp.New(`(?i)(status.*: |(status|code|http)\W{1,3})(5[0-9][0-9]|429|408)\b|toomanyrequests|` +
		`\b(5[0-9][0-9]|429|408)\W{1,2}(too many requests|internal server|bad gateway|service|gateway time|request time)`)
	// refusalPattern matches the protocol's codes for a refusal, as engines print them. They leave out the status.
	refusalPattern = lazyregexp.New(`(?:^|: )(denied|unauthorized|unsupported|(?:tag|name|manifest|size) invalid)(?::|$)`)
	// uncodedRefusalPattern matches a refusal of which Docker prints neither status nor code. A rate limit looks
	// alike, so the words must be unmistakable. A refusal in other words only takes longer to end its job.
	uncodedRefusalPattern = lazyregexp.New(
		`(?:^|: )(unknown|error from registry): (?i:.*(?:immutab|overwrit|storage (?:quota|resource)|only read|denied|forbidden|permission))`)
	// busyPattern matches the words of a rate limit or an outage whose status the engine has left out.
	busyPattern = lazyregexp.New(`(?i)rate ?limit|too many requests|unavailable|internal server error|unknown error`)
	// noSuchHostPattern matches a failed name lookup: the host does not exist, or the network is down.
	noSuchHostPattern = lazyregexp.New(`no such host`)
)

// wordPattern matches a word, the name of an image or a URL, with its opening quote if it has one.
var wordPattern = lazyregexp.New(`['"]?\w(?:[\w.:/@%?=&+-]*\w)?`)

// withoutNames blanks out URLs and the names of images in an engine's message, so that no pattern takes a name
// for the registry's answer. remote is what the engine was transferring.
func withoutNames(reason, remote string) string {
	parts := strings.FieldsFunc(remote, func(r rune) bool { return strings.ContainsRune("/:@", r) })
	reason = strings.ReplaceAll(reason, "push "+remote+": ", "push: ")
	return wordPattern.ReplaceAllStringFunc(reason, func(word string) string {
		// A registry may repeat a part of the name. A plain word such as "denied" stays, since it can
		// also be the answer.
		start, _, _ := strings.Cut(strings.TrimLeft(word, `'"`), ":")
		isPartOfName := slices.Contains(parts, start) && strings.ContainsAny(word, `'":._-`)
		if isPartOfName || strings.ContainsAny(word, "/@") {
			return "NAME"
		}
		return word
	})
}

// findRefusal returns the kind of a registry's refusal, or "" if the failure may be an outage. The rest
// of the text may differ each time, by the id of a request or a layer.
func findRefusal(reason string) string {
	match := refusalPattern.FindStringSubmatch(reason)
	if match == nil {
		match = uncodedRefusalPattern.FindStringSubmatch(reason)
	}
	if match == nil || retryablePattern.MatchString(reason) || busyPattern.MatchString(reason) {
		return ""
	}
	return match[1]
}

func isPermanentFailure(reason string) bool {
	return !retryablePattern.MatchString(reason) && (rejectedPattern.MatchString(reason) || deniedPattern.MatchString(reason))
}

// addLoginAdvice returns the text of a failure, with advice if a registry denied access. withheld
// says why the job did not get the worker's logins, or is "" if it did.
func addLoginAdvice(err error, f *jobfault.Failure, own *logins.Set, precedence logins.Precedence, withheld string) string {
	if f.ExitCode != 0 || !deniedPattern.MatchString(withoutNames(f.Text, f.Remote)) {
		return err.Error()
	}
	advice := "check the name, or give the job credentials for the registry with --secret docker-config:FILE"
	if ref, bad := name.ParseReference(f.Remote); bad == nil {
		advice = cmp.Or(own.ExplainMissing(ref.Context()), advice)
		if own.HasOwnLogin(ref.Context()) {
			advice = "check the name, and that the job's login for " + ref.Context().RegistryStr() + " is right and allows this"
		}
		if isPush := strings.HasPrefix(f.Text, "push "); precedence == logins.WorkerFirst && withheld == "" && !isPush {
			advice = "check the name, and that the worker's login for " + ref.Context().RegistryStr() +
				" is right and allows this: a gateway's job pulls with its own login only where the worker has none"
		}
	}
	if withheld != "" {
		advice += "; " + withheld
	}
	return err.Error() + ": " + advice
}

// downloadSource returns the image or URL that a BuildKit step downloads, found in the step's name; ""
// if it downloads nothing.
func downloadSource(step string) string {
	for _, r := range downloadStepPatterns {
		if m := r.FindStringSubmatch(step); m != nil {
			return m[1]
		}
	}
	return ""
}

var downloadStepPatterns = []*lazyregexp.Regexp{
	lazyregexp.New(`^\[(?:(?:\S+ )?internal|context .*)\] load metadata for (\S+)$`),
	lazyregexp.New(`^resolve image config for (?:docker-image://)?(\S+)$`),
	lazyregexp.New(`^docker-image://(\S+)`),
	lazyregexp.New(`^(?:\[[^\]]*\] )?FROM (\S+)`),
	lazyregexp.New(`^((?:https?|git|ssh)://\S+)`), // the URL of an ADD instruction
}

// cacheImportPrefix begins the name of the step that imports a cache. If that step fails, the build is only
// slower.
const cacheImportPrefix = "importing cache manifest from "

// isCacheImport reports whether a step only reads a cache.
func isCacheImport(step string) bool { return strings.HasPrefix(step, cacheImportPrefix) }

// lostEnginePattern matches gRPC's status for a broken connection, as buildctl, buildx and older docker
// programs print it. The engine may be up again by then.
var lostEnginePattern = lazyregexp.New(`^(Unavailable: |rpc error: code = Unavailable )`)

// classifyBuildError finds the failed step that explains why a build has failed, and classifies its error.
func (op *outputParser) classifyBuildError(reason string) error {
	reason = oneLine(reason)
	if lostEnginePattern.MatchString(reason) {
		return &TransientError{Text: "the connection to the engine broke: " + reason}
	}
	of := ""
	for _, s := range op.failed {
		fault := oneLine(s.errorText)
		wants := op.remoteOfStep(s)
		if !strings.Contains(reason, fault) {
			of = cmp.Or(of, wants)
			continue
		}
		if exitCode(reason) == 0 {
			reason = fault // without the prefixes that BuildKit wraps it in
		}
		if s.push {
			reason = "push " + wants + ": " + reason
		}
		return op.classifyStepError(reason, wants)
	}
	return op.classifyStepError(reason, of)
}

// remoteOfStep returns the image or URL that a step transfers.
func (op *outputParser) remoteOfStep(s *stepState) string {
	switch {
	case s.push:
		for _, name := range jobkind.Pushes(op.request.Job) {
			if strings.Contains(s.errorText, "failed to push "+name+": ") {
				return name
			}
		}
		return op.request.Job.GetPush()
	case s.name == "exporting cache to registry":
		return op.request.Job.GetCacheTo()
	}
	return downloadSource(s.name)
}
