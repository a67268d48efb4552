package engines

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/logins"
	"github.com/weirbuild/weir/workerd/misconfig"
)

const teamsHelp = "keep the pool's clients apart, or refuse to start: turns on --isolate, --job-uids and --host-network private, " +
	"hides the system bus and systemd from jobs, " +
	"and lends git credentials and registry logins only to clients that you name (Linux, root only)"

// ApplyTeams applies the settings that --teams implies, wherever the operator has not set a value.
// Call it before Check.
func (es *Engines) ApplyTeams(cfg *workerd.Config, f *pflag.FlagSet) error {
	if !es.teams {
		return nil
	}
	if runtime.GOOS != "linux" {
		return fmt.Errorf("--teams needs the namespaces of Linux: on %s, give each team a pool of its own", runtime.GOOS)
	}
	var errs []error
	if f.Changed("isolate") && !es.isolation.Isolate {
		errs = append(errs, errors.New("--teams needs --isolate, which is turned off: remove one of the two settings"))
	}
	if f.Changed("host-network") && es.networks.host == spec.HostNetwork {
		errs = append(errs, errors.New("--teams needs --host-network private, but it is host: remove one of the two settings"))
	}
	if cfg.GitCredentials != "" && cfg.GitClients == nil {
		errs = append(errs, errors.New("with --teams, no client may use --git-credentials: name those that may with --git-credentials-for"))
	}
	es.isolation.Isolate = true
	if !f.Changed("host-network") {
		es.networks.host = spec.PrivateNetwork
	}
	if es.isolation.JobUIDs.Len() == 0 && es.runsJobsOnHost() {
		es.isolation.JobUIDs = isolation.DefaultJobUIDs(cfg.AllSlots())
	}
	if cfg.GitClients.NamesAll() {
		errs = append(errs, errors.New("--teams lends no login to all clients: replace '*' in --git-credentials-for with names, or remove it"))
	}
	if cfg.RegistryClients.NamesAll() {
		errs = append(errs, errors.New("--teams lends no login to all clients: replace '*' in --registry-logins-for with names, or remove it"))
	}
	for _, clients := range []*logins.Clients{&cfg.GitClients, &cfg.RegistryClients} {
		if *clients == nil {
			*clients = logins.Clients{}
		}
	}
	return errors.Join(errs...)
}

func (es *Engines) runsJobsOnHost() bool { return es.allowsKind("command", "custom") }

// allowsKind reports whether the flags allow one of these kinds of job.
func (es *Engines) allowsKind(names ...string) bool {
	return slices.ContainsFunc(es.allowedKinds(), func(k *Kind) bool { return slices.Contains(names, k.Name) })
}

// reportIsolation tells the cluster whether the worker isolates clients from each other. If --teams
// is set and the isolation has gaps, it returns an error instead.
func (es *Engines) reportIsolation(env workerd.Env) error {
	gaps := es.listIsolationGaps()
	if es.teams && len(gaps) > 0 {
		return misconfig.Errorf("--teams: this worker cannot keep clients apart: %s; "+
			"change that, or give each team a pool of its own", strings.Join(gaps, "; "))
	}
	unused := es.reportUnusedLogins(env.Logger)
	if env.ReportIsolation != nil {
		env.ReportIsolation(&pb.ClientIsolation{Gaps: gaps, UnusedLogins: unused})
	}
	return nil
}

// listIsolationGaps describes each way in which this worker falls short of what docs/security.md
// requires for a pool that teams share.
func (es *Engines) listIsolationGaps() (gaps []string) {
	if runtime.GOOS != "linux" {
		return []string{"that needs Linux"}
	}
	add := func(isOpen bool, gap string) {
		if isOpen {
			gaps = append(gaps, gap)
		}
	}
	hasNamespaces := es.runner.Mode.HasNamespaces()
	if es.runsJobsOnHost() {
		gaps = isolation.ListRootAccess(es.jobUser, es.cfg.PassEnv)
		add(es.jobUser == nil, "jobs run as the worker's own user")
		add(!hasNamespaces, "jobs have no namespaces here, as in a pod without CAP_SYS_ADMIN")
		for _, path := range es.isolation.SharedPaths {
			// Later jobs reuse the user ids of earlier ones, so file permissions protect nothing in
			// a shared path.
			gaps = append(gaps, fmt.Sprintf("all jobs share %s (--shared-path)", path))
		}
	}
	add(!es.isolation.Isolate, "isolate is off")
	for _, p := range isolation.Protections {
		isForHost := p.AppliesTo([]string{"command"})
		switch {
		case !es.isolation.Isolate, es.protections[p.Name], !p.AppliesTo(es.allowedKindNames()):
		case isForHost && !hasNamespaces, !isForHost && es.hasGVisor:
		case es.whyOff[p.Name] != nil:
			gaps = append(gaps, fmt.Sprintf("%s is off (%v)", p.Label(), es.whyOff[p.Name]))
		default:
			gaps = append(gaps, p.Label()+" is off (--isolate-except)")
		}
	}
	add(!es.networks.policy.ReplacesHost && es.allowsKind("command", "sandbox", "obuilder"), "jobs can use the host's network")
	add(!es.teams && es.runsJobsOnHost(), "jobs can ask systemd about other jobs, which only --teams prevents")
	add(es.allowsKind("custom"), "custom jobs always have the host's network")
	// A FROM line can use an image that another client has pulled, without asking the registry.
	// Docker and Podman find the stored image by its name, and BuildKit by its digest.
	add(es.allowsKind("docker"), "all Dockerfiles share their engine's images, even private ones (--docker)")
	add(es.cfg.GitClients.NamesAll(), "git-credentials-for names all clients")
	add(es.cfg.GitClients == nil && es.cfg.GitCredentials != "", "all clients use git-credentials, since git-credentials-for is not set")
	add(es.cfg.RegistryClients.NamesAll() && es.allowsKind("sandbox", "obuilder"), "registry-logins-for names all clients")
	return append(gaps, es.engineGaps...)
}
