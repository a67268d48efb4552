package setup

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/text/shellquote"
)

// needsBucket is why a setting that describes a bucket is left out with that bucket.
const needsBucket = "it needs the bucket"

// FitMachine leaves out the settings with which a node or its agent would not work on a machine. It changes
// nothing there, and needs no weir. zone is the node's zone.
func (c *Carried) FitMachine(shell Shell, zone string) error {
	p := &machineProbe{shell: shell, zone: zone}
	for _, file := range []string{NodeConfig, AgentConfig} {
		if own := p.readOwnConfig(file); own != "" {
			c.keepOwnConfig(file, own)
		} else {
			c.fitConfig(file, p)
		}
	}
	c.UsesBucket = c.UsesBucket || c.givenValue(filesBucketID) != ""
	c.hasDropIns = c.LacksBucketKeys && p.hasNodeDropIns()
	c.Files = slices.DeleteFunc(slices.Clone(c.Files), p.hasPath)
	return p.err
}

// keepOwnConfig is for a configuration file that the machine has already. Set-up replaces no such file, so its
// values count, and the settings that it lacks are left out.
func (c *Carried) keepOwnConfig(file, text string) {
	own := parseSettings([]byte(text))
	c.KeptFiles = append(c.KeptFiles, file)
	c.UsesBucket = c.UsesBucket || (file == NodeConfig && own[filesBucketID.Key].Value != "")
	c.Settings = slices.DeleteFunc(c.Settings, func(s CarriedSetting) bool {
		_, isInFile := own[s.Key]
		return s.File == file && (isInFile || !s.Value.IsSet)
	})
	for i, s := range c.Settings {
		if s.File == file {
			c.Settings[i].LeftOut = "the machine's own " + file + " lacks it"
		}
	}
}

// fitConfig leaves out the settings of one file that need something which the machine lacks. A bucket and the
// settings that describe it go together.
func (c *Carried) fitConfig(file string, p *machineProbe) {
	var bucket *CarriedSetting
	var details []*CarriedSetting
	for i := range c.Settings {
		s := &c.Settings[i]
		if s.File != file || !s.Value.IsSet {
			continue
		}
		s.LeftOut = p.explainMisfit(*s)
		if strings.HasPrefix(s.Value.Text, s3.Scheme) {
			bucket = s
		} else if s.describesBucket() {
			details = append(details, s)
		}
	}
	usesRole, _ := strconv.ParseBool(c.givenValue(SettingID{file, "s3-role"}))
	switch {
	case bucket == nil:
	case slices.ContainsFunc(details, func(s *CarriedSetting) bool { return !s.IsGiven() }):
		bucket.LeftOut = "a setting for its server is left out"
	case usesRole || p.mayHaveS3Keys(file):
		return
	default:
		bucket.LeftOut = "the machine has no keys for S3 in " + configuredServices[file].envFile
		c.LacksBucketKeys = c.LacksBucketKeys || bucket.SettingID == filesBucketID
	}
	for _, s := range details {
		s.LeftOut = cmp.Or(s.LeftOut, needsBucket)
	}
}

// LeaveOutFilesBucket leaves out files-bucket and the settings that describe it, if the node would get them.
func (c *Carried) LeaveOutFilesBucket(why string) {
	for i, s := range c.Settings {
		switch {
		case !s.IsGiven():
		case s.SettingID == filesBucketID:
			c.Settings[i].LeftOut = why
			c.UsesBucket = false
		case s.File == NodeConfig && s.describesBucket():
			c.Settings[i].LeftOut = needsBucket
		}
	}
}

// TrustDropIns gives the node files-bucket although no credentials were found, if its service has drop-ins. A drop-in can
// supply keys in ways that set-up cannot see, as through a wrapper around weir.
func (c *Carried) TrustDropIns() {
	if !c.hasDropIns {
		return
	}
	c.LacksBucketKeys = false
	c.UsesBucket = true
	for i, s := range c.Settings {
		switch {
		case s.SettingID == filesBucketID:
			const doubt = "set-up sees no keys for S3, so the node starts only if a drop-in of systemd supplies them"
			c.Settings[i].LeftOut = ""
			c.Settings[i].Remark = strings.TrimPrefix(s.Remark+"; "+doubt, "; ")
		case s.File == NodeConfig && s.LeftOut == needsBucket:
			c.Settings[i].LeftOut = ""
		}
	}
}

// configuredServices has the service that reads each configuration file, and the file with that service's variables.
var configuredServices = map[string]struct {
	Service
	envFile string
}{
	NodeConfig:  {NodeService, nodeEnvFile},
	AgentConfig: {BackupService, backupEnvFile},
}

// machineProbe asks questions about the machine of a new node.
type machineProbe struct {
	shell Shell
	zone  string
	err   error // the first failure of the shell
}

// explainMisfit returns why the machine cannot get a setting, or "" if it can.
func (p *machineProbe) explainMisfit(s CarriedSetting) string {
	host, _, _ := net.SplitHostPort(s.Value.Text)
	switch {
	case s.Value.IsWithheld:
		return "it may contain a password, so the cluster has not kept it"
	case s.File == NodeConfig && strings.HasSuffix(s.Key, "-dir"):
		return "set-up uses its own directories"
	case strings.HasPrefix(s.Value.Text, "/") && !p.hasPath(s.Value.Text):
		return "the machine lacks this path"
	case strings.HasSuffix(s.Key, "listen") && !p.hasAddress(host):
		return "the machine lacks this address"
	case s.Key == "standby" && p.zone == "":
		return "the node has no zone"
	}
	return ""
}

func (p *machineProbe) runScript(script string) string {
	output, err := p.shell(script)
	p.err = cmp.Or(p.err, err)
	return output
}

func (p *machineProbe) isTrue(condition string) bool {
	return p.runScript("if { "+condition+"; } >/dev/null 2>&1; then echo yes; fi") == "yes"
}

// readOwnConfig returns the text of a configuration file, or "" if that is missing or is the package's example.
func (p *machineProbe) readOwnConfig(file string) string {
	return p.runScript(fmt.Sprintf(`[ ! -f %[1]s ] || [ "$(cat %[1]s)" = "$(cat %[2]s 2>/dev/null)" ] || cat %[1]s`,
		configDir+"/"+file, examplesDir+"/"+file))
}

func (p *machineProbe) hasPath(path string) bool {
	return p.isTrue("[ -e " + shellquote.Word(path) + " ]")
}

// hasAddress reports whether a service on the machine could listen on a host name or IP address.
func (p *machineProbe) hasAddress(host string) bool {
	ip := net.ParseIP(host)
	if host == "" || ip.IsUnspecified() || ip.IsLoopback() {
		return true
	}
	return p.isTrue("getent ahosts -- " + shellquote.Word(host) + ` | while read -r ip _; do ip route get "$ip" || :; done | grep -q ^local`)
}

// hasNodeDropIns reports whether systemd would apply any drop-in to the node's service, which may not exist yet.
// Distributions ship drop-ins for all services, so those count only if they set a command or variables.
func (p *machineProbe) hasNodeDropIns() bool {
	return p.isTrue(`for dir in /etc/systemd/system $(systemctl show --property UnitPath --value || :); do
ls "$dir/` + NodeService.Unit + `.service.d" "$dir/weir-.service.d" || :
grep -lE '^ *(Exec|Environment)' "$dir"/service.d/*.conf || :; done | grep -q '\.conf$'`)
}

// mayHaveS3Keys reports whether the service that reads a configuration file may find S3 credentials. That is so if any
// source of its variables sets a key or a file of keys, if its unit names further files of variables, or if its user has an ~/.aws.
// The unit and the user may not exist yet.
func (p *machineProbe) mayHaveS3Keys(file string) bool {
	s := configuredServices[file]
	return p.isTrue(fmt.Sprintf(`[ -d ~%[1]s/.aws ] || [ -d %[4]s/.aws ] ||
{ systemctl cat %[2]s || :; systemctl show-environment || :; cat /etc/systemd/system/%[2]s.service.d/*.conf %[3]s || :; } |
grep -v -e '^ *[#;]' -e '^ *export ' -e '^EnvironmentFile=-%[3]s$' |
grep -qE 'AWS_(ACCESS_KEY|SECRET|SHARED_CREDENTIALS_FILE|CONFIG_FILE)|EnvironmentFile'`, s.account, s.Unit, s.envFile, s.home))
}
