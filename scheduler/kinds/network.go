package kinds

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// This file has the flags and checks for a job's network and services. A service is a container, such as a
// database, that runs beside the job's own container. The job and its services share one private network,
// in which each service has its name as a host name.

// The networks of jobs.
const (
	noNetwork      = "none"
	privateNetwork = "private"
	hostNetwork    = "host"
)

// Limits of services.
const (
	MaxServices     = 8
	MaxServicePorts = 16 // ports of one service
	MaxServiceFiles = 16 // files of one service
)

// serviceOptions are the flags that describe services.
type serviceOptions struct{ images, env, ports, args, after, files *[]string }

func addServiceFlags(f *pflag.FlagSet) serviceOptions {
	return serviceOptions{
		f.StringArray("service", nil,
			"with --image: container to run beside the job, which reaches it by its name, as `NAME=IMAGE`; "+
				"implies --network private; may be repeated"),
		f.StringArray("service-env", nil,
			"variable for a service, as `NAME:VARIABLE=VALUE`; not for secrets: everyone who sees the job can read it"),
		f.StringArray("service-port", nil,
			"TCP port that must answer before the job starts, as `NAME:PORT`; may be repeated (default: those that the image exposes)"),
		f.StringArray("service-arg", nil,
			"argument for a service's entry point, in place of its image's command, as `NAME:ARGUMENT`; may be repeated"),
		f.StringArray("service-after", nil, "start a service only when another is ready, as `NAME:OTHER`; may be repeated"),
		f.StringArray("service-file", nil, "copy a file or directory of the checkout into a service, as `NAME:SOURCE:/TARGET`; may be repeated"),
	}
}

// parseServices returns the services that the flags describe. Its errors leave out the values of variables.
func (o serviceOptions) parseServices() (services []*pb.Service, err error) {
	for _, text := range *o.images {
		name, image, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fmt.Errorf("--service %s: want NAME=IMAGE, such as db=postgres:16", Quote(text))
		}
		services = append(services, &pb.Service{Name: name, Image: image})
	}

	// The other flags have values of the form NAME:REST. apply finds the service NAME, and calls set with
	// REST. set returns false if REST is malformed.
	apply := func(flag, form string, texts []string, set func(*pb.Service, string) bool) error {
		for _, text := range texts {
			shown, _, _ := strings.Cut(text, "=")
			name, value, _ := strings.Cut(text, ":")
			i := slices.IndexFunc(services, func(s *pb.Service) bool { return s.Name == name })
			switch hasName := strings.Contains(shown, ":"); {
			case hasName && i < 0:
				return fmt.Errorf("%s: the job has no service %s: add it with --service NAME=IMAGE", flag, Quote(name))
			case !hasName || !set(services[i], value):
				return fmt.Errorf("%s %s: want %s", flag, Quote(shown), form)
			}
		}
		return nil
	}
	return services, cmp.Or(
		apply("--service-env", "NAME:VARIABLE=VALUE, such as db:POSTGRES_PASSWORD=test", *o.env, func(s *pb.Service, text string) bool {
			name, value, ok := strings.Cut(text, "=")
			s.Env = append(s.Env, &pb.EnvVar{Name: name, Value: value})
			return ok
		}),
		apply("--service-port", "NAME:PORT, such as db:5432", *o.ports, func(s *pb.Service, text string) bool {
			port, err := strconv.ParseUint(text, 10, 16)
			s.Ports = append(s.Ports, uint32(port))
			return err == nil
		}),
		apply("--service-arg", "NAME:ARGUMENT, such as cache:--port=6380", *o.args, func(s *pb.Service, text string) bool {
			s.Args = append(s.Args, text)
			return true
		}),
		apply("--service-after", "NAME:OTHER, such as app:db", *o.after, func(s *pb.Service, text string) bool {
			s.After = append(s.After, text)
			return text != ""
		}),
		apply("--service-file", "NAME:SOURCE:/TARGET, such as db:sql:/docker-entrypoint-initdb.d",
			*o.files, func(s *pb.Service, text string) bool {
				source, target, ok := strings.Cut(text, ":/")
				s.Files = append(s.Files, &pb.ServiceFile{Source: source, Target: "/" + target})
				return ok
			}))
}

func checkHostNetwork(name string) error {
	switch name {
	case "", hostNetwork, privateNetwork:
		return nil
	case noNetwork:
		return errors.New("a command on the host cannot run without a network: use --network private, or --image")
	}
	return fmt.Errorf("network %s is unknown: use %s or %s", Quote(name), privateNetwork, hostNetwork)
}

func checkContainerNetwork(b *pb.SandboxJob) error {
	if b.GetCommand().GetNetwork() != "" {
		return errors.New("the command of a container has no network of its own: set the container's")
	}
	if n := b.GetNetwork(); !slices.Contains([]string{"", noNetwork, privateNetwork, hostNetwork}, n) {
		return fmt.Errorf("network %s is unknown: use %s, %s or %s", Quote(n), noNetwork, privateNetwork, hostNetwork)
	}
	return nil
}

// serviceName matches a valid service name: one label of a host name. It must begin with a letter,
// because resolvers treat a number as an IP address.
var serviceName = lazyregexp.New(`^[a-z]([a-z0-9-]{0,61}[a-z0-9])?$`)

func checkServices(s *pb.JobSpec) error {
	switch network := s.GetSandbox().GetNetwork(); {
	case len(s.Services) == 0:
		return nil
	case s.GetSandbox() == nil:
		return errors.New("only a command in a container can have services: add --image, or leave out --service")
	case network != "" && network != privateNetwork:
		return fmt.Errorf("services run in the job's private network: leave out --network %s", network)
	case len(s.Services) > MaxServices:
		return fmt.Errorf("the job has %d services, at most %d are allowed", len(s.Services), MaxServices)
	}
	names := map[string]bool{}
	owners := map[uint32]string{}
	for _, service := range s.Services {
		name := service.GetName()
		if err := checkService(service); err != nil {
			return fmt.Errorf("service %s: %w", Quote(name), err)
		}
		if names[name] {
			return fmt.Errorf("two services have the name %s: rename one", name)
		}
		names[name] = true
		for _, port := range service.Ports {
			if other := cmp.Or(owners[port], name); other != name {
				return fmt.Errorf("services %s and %s both use port %d, but share one network: move one to another port", other, name, port)
			}
			owners[port] = name
		}
	}
	_, err := jobkind.OrderServices(s.Services)
	return err
}

func checkService(s *pb.Service) error {
	switch {
	case !serviceName.MatchString(s.GetName()):
		return errors.New("a name is 1 to 63 lowercase letters, digits and '-', begins with a letter, and does not end with '-'")
	case s.Name == "localhost" || s.Name == "builder":
		return errors.New("that is a name of the job's own container: choose another")
	case len(s.Ports) > MaxServicePorts:
		return fmt.Errorf("it has %d ports, at most %d are allowed", len(s.Ports), MaxServicePorts)
	case slices.ContainsFunc(s.Ports, func(p uint32) bool { return p == 0 || p > math.MaxUint16 }):
		return errors.New("a port is a number from 1 to 65535")
	}
	return cmp.Or(checkReference("image for it", s.Image), checkArguments(s.Args), checkServiceEnv(s.Env), checkServiceFiles(s.Files))
}

// mountedInServices are the paths that a service's container has mounted itself. A file copied
// there would be hidden.
var mountedInServices = []string{"/dev", "/proc", "/sys", "/etc/hosts", "/etc/resolv.conf"}

func checkServiceFiles(files []*pb.ServiceFile) error {
	if len(files) > MaxServiceFiles {
		return fmt.Errorf("it has %d files, at most %d are allowed: name their directory", len(files), MaxServiceFiles)
	}
	for _, f := range files {
		switch source, target := f.GetSource(), f.GetTarget(); {
		case len(source) > MaxDir || len(target) > MaxDir:
			return fmt.Errorf("--service-file: a path has more than %d bytes", MaxDir)
		case source == "" || escapesDir(source):
			return fmt.Errorf("--service-file: give the source %s relative to the checkout, without '..'", Quote(source))
		case !path.IsAbs(target) || strings.ContainsRune(target, 0):
			return fmt.Errorf("--service-file: give the target %s as an absolute path", Quote(target))
		case strings.Contains(f.GetTarget(), ":"):
			return fmt.Errorf("--service-file: the target %s has a colon: "+
				"leave out options such as :ro, since the service gets its own copy", Quote(f.GetTarget()))
		case slices.ContainsFunc(mountedInServices, func(dir string) bool { return isWithin(path.Clean(target), dir) }):
			return fmt.Errorf("--service-file: the container has its own %s: choose another target", Quote(target))
		}
	}
	return nil
}

// serviceEnvName allows more than a shell does, since images such as Elasticsearch's take settings like
// discovery.type from variables.
var serviceEnvName = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}$`)

func checkServiceEnv(env []*pb.EnvVar) error {
	for _, e := range env {
		if !serviceEnvName.MatchString(e.GetName()) {
			return fmt.Errorf("environment variable %s: "+
				"a name is 1 to 128 letters, digits, '_', '.' and '-', and does not begin with '.' or '-'", Quote(e.GetName()))
		}
	}
	return checkVariables("environment variable", env)
}

// showNetwork describes a job's network and services.
func showNetwork(network string, services []*pb.Service) (rows []Row) {
	if network != "" {
		rows = append(rows, Row{Title: "network", Text: network})
	}
	for _, s := range services {
		text := s.GetName() + "=" + s.GetImage()
		if len(s.GetPorts()) > 0 {
			text += ", ports " + strings.Trim(fmt.Sprint(s.Ports), "[]")
		}
		if len(s.GetAfter()) > 0 {
			text += ", after " + strings.Join(s.After, " ")
		}
		if len(s.GetEnv()) > 0 {
			text += ", variables"
		}
		for _, v := range s.GetEnv() {
			text += " " + v.GetName()
		}
		rows = append(rows, Row{Title: "service", Text: text, Whole: true})
		if len(s.GetArgs()) > 0 {
			rows = append(rows, Row{Text: "arguments " + strings.Join(s.Args, " ")})
		}
		for _, f := range s.GetFiles() {
			rows = append(rows, Row{Text: "file " + f.GetSource() + " at " + f.GetTarget()})
		}
	}
	return rows
}
