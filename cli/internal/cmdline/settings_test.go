//go:build linux

package cmdline

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/workerd"
)

func settings(t *testing.T, file string, environ []string, args ...string) (scheduler.Config, error) {
	t.Helper()
	c := scheduler.Default()
	fs := pflag.NewFlagSet("server", pflag.ContinueOnError)
	c.AddFlags(fs)
	AddConfigFlag(fs)
	if file != "" {
		path := filepath.Join(t.TempDir(), "weir.yaml")
		testenv.Must(t, os.WriteFile(path, []byte(file), 0o600))
		environ = append(environ, "WEIR_CONFIG="+path)
	}
	testenv.Must(t, fs.Parse(args))
	err := LoadSettings(fs, environ)
	return c, err
}

func TestFlagsBeatEnvironmentBeatsFile(t *testing.T) {
	file := "data-dir: /file\nname: file\nprofile: wan\njoin: [a:1, b:2]\nlog-budget: 5GiB\nlog-json: true\n"
	c, err := settings(t, file, []string{"WEIR_NAME=env", "WEIR_DATA_DIR=/env", "WEIR_CAPABILITY=other", "HOME=/"}, "--data-dir", "/flag")
	testenv.Must(t, err)
	if c.DataDir != "/flag" || c.Name != "env" || c.Profile != "wan" || strings.Join(c.Join, " ") != "a:1 b:2" || c.LogBudget != 5<<30 || !c.LogJSON {
		t.Errorf("have %+v", c)
	}
}

func TestFileErrorsAreAllNamed(t *testing.T) {
	for name, c := range map[string]struct {
		file string
		want []string
	}{
		"unknown keys":       {"data_dir: /x\nnme: y\n", []string{":1: unknown key \"data_dir\"", ":2: unknown key \"nme\"", "data-dir"}},
		"bad values":         {"bootstrap-expect: three\nlog-budget: 5 pounds\n", []string{":1:", ":2:", "500MiB"}},
		"twice":              {"name: a\nname: b\n", []string{"twice"}},
		"not a map":          {"- a\n", []string{"flag: value"}},
		"nested":             {"name: {a: b}\n", []string{"needs a value"}},
		"twice in documents": {"name: a\n---\nname: b\n", []string{":3:", "twice"}},
		"map in a list":      {"join:\n  - a: 1\n", []string{"needs a value"}},
		"include":            {"config: other.yaml\n", []string{"cannot include"}},
		"huge":               {strings.Repeat("#\n", 1<<20), []string{"weir.yaml is too large"}},
		"unknown escape":     {`data-dir: "C:\ProgramData\x"`, []string{"single quotes"}},
		"short escape":       {`data-dir: "\Users"`, []string{"single quotes"}},
		"valid escapes":      {`data-dir: "C:\temp\new"`, []string{`"C:\temp\new"`, "single quotes"}},
		"not YAML":           {"name: [\n", []string{"weir.yaml"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := settings(t, c.file, nil)
			for _, want := range c.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("error %v does not contain %q", err, want)
				}
			}
		})
	}
}

func TestMissingFile(t *testing.T) {
	_, err := settings(t, "", nil, "--config", filepath.Join(t.TempDir(), "none.yaml"))
	if err == nil || !strings.Contains(err.Error(), "none.yaml") {
		t.Errorf("have %v, want the file's name", err)
	}
}

// A YAML list sets a flag once for each item, for both array flags and slice flags.
func TestListsOfAFile(t *testing.T) {
	c := workerd.Default()
	fs := pflag.NewFlagSet("worker", pflag.ContinueOnError)
	c.AddFlags(fs)
	AddConfigFlag(fs)
	path := filepath.Join(t.TempDir(), "weir.yaml")
	testenv.Must(t, os.WriteFile(path, []byte("label:\n  - os=linux\n  - arch=amd64\npass-env: [A, B]\n"), 0o600))
	testenv.Must(t, fs.Parse([]string{"--config", path}))
	testenv.Must(t, LoadSettings(fs, nil))
	if len(c.Labels) != 2 || c.Labels[1] != "arch=amd64" || len(c.PassEnv) != 2 {
		t.Errorf("labels %q, variables %q", c.Labels, c.PassEnv)
	}
}

func TestEmptyListClearsADefault(t *testing.T) {
	for value, want := range map[string]int{`[]`: 0, `""`: 0, `["", ""]`: 0, `[null]`: 0, `null`: 2, `[x, ""]`: 1} {
		fs := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		kinds := fs.StringSlice("kinds", []string{"a", "b"}, "")
		AddConfigFlag(fs)
		path := filepath.Join(t.TempDir(), "weir.yaml")
		testenv.Must(t, os.WriteFile(path, []byte("kinds: "+value), 0o600))
		if err := LoadSettings(fs, []string{"WEIR_CONFIG=" + path}); err != nil || len(*kinds) != want {
			t.Errorf("%s gives %q, %v", value, *kinds, err)
		}
	}
}

// Leaving --git-credentials-for unset lets all clients use --git-credentials, so an empty list must
// never be read as unset.
func TestEmptyListOfGitClientsMeansNone(t *testing.T) {
	const key, variable = "git-credentials-for: ", "WEIR_GIT_CREDENTIALS_FOR="
	for setting, wantAll := range map[string]bool{
		key + `[]`: false, key + `""`: false, key + `[""]`: false, key + `["", ""]`: false, key + `[null]`: false, key + `" , "`: false,
		variable: false, variable + "[]": false, key + "null": true, variable + "null": true,
	} {
		c, fs := workerd.Default(), pflag.NewFlagSet("worker", pflag.ContinueOnError)
		c.AddFlags(fs)
		AddConfigFlag(fs)
		environ := []string{setting}
		if strings.HasPrefix(setting, key) {
			path := filepath.Join(t.TempDir(), "weir.yaml")
			testenv.Must(t, os.WriteFile(path, []byte(setting), 0o600))
			environ = []string{"WEIR_CONFIG=" + path}
		}
		if err := LoadSettings(fs, environ); err != nil || len(c.GitClients) > 0 || (c.GitClients == nil) != wantAll {
			t.Errorf("%s gives %#v, %v", setting, c.GitClients, err)
		}
	}
}

func TestSettingsAsPeopleWriteThem(t *testing.T) {
	for name, c := range map[string]struct {
		file    string
		environ []string
		args    []string
		want    func(*scheduler.Config)
	}{
		"null": {
			file:    "data-dir: null\nlisten: ~\nhttp-listen: null\ngossip:\nprofile:\njoin: null\n",
			environ: []string{"WEIR_ZONE=null", "WEIR_STANDBY="},
		},
		"quoted null":   {file: `name: "null"`, want: func(c *scheduler.Config) { c.Name = "null" }},
		"empty string":  {file: `http-listen: ""`, want: func(c *scheduler.Config) { c.HTTPListen = "" }},
		"bare listener": {file: "http-listen:\n", want: func(c *scheduler.Config) { c.HTTPListen = "" }},
		"empty list":    {file: "join: []\n", want: func(c *scheduler.Config) { c.Join = []string{} }},
		"emptied list":  {file: "join: [a:1]\n", environ: []string{"WEIR_JOIN=[]"}, want: func(c *scheduler.Config) { c.Join = []string{} }},
		"switches": {file: "gossip: Off\nname: no\n", environ: []string{"WEIR_STANDBY=yes"}, args: []string{"--log-json"},
			want: func(c *scheduler.Config) { c.Gossip, c.Name, c.Standby, c.LogJSON = false, "no", true, true }},
		"commas":    {file: "join: a:1 , b:2,\n", want: func(c *scheduler.Config) { c.Join = []string{"a:1", "b:2"} }},
		"aliases":   {file: "advertise: &me a:1\njoin: [*me]\n", want: func(c *scheduler.Config) { c.Advertise, c.Join = "a:1", []string{"a:1"} }},
		"documents": {file: "---\nname: a\n---\n---\nlog-budget: 20GB\n---\n", want: func(c *scheduler.Config) { c.Name, c.LogBudget = "a", 20e9 }},
	} {
		t.Run(name, func(t *testing.T) {
			want := scheduler.Default()
			if c.want != nil {
				c.want(&want)
			}
			if have, err := settings(t, c.file, c.environ, c.args...); err != nil || !reflect.DeepEqual(have, want) {
				t.Errorf("have %+v, %v\nwant %+v", have, err, want)
			}
		})
	}
}

func TestBareAsteriskIsExplained(t *testing.T) {
	for file, isExplained := range map[string]bool{
		"join: *": true, "join: *  # all\r\n": true, "join: [*]\n": true, "join:\n  - *\n": true, "# join: *\nname: [\n": false,
	} {
		if _, err := settings(t, file, nil); err == nil || strings.Contains(err.Error(), "in quotes, as '*'") != isExplained {
			t.Errorf("%q: %v", file, err)
		}
	}
}

func TestSettingIsSalvagedFromABrokenFile(t *testing.T) {
	fs := pflag.NewFlagSet("agent", pflag.ContinueOnError)
	connect := fs.String("connect", "", "")
	AddConfigFlag(fs)
	path := filepath.Join(t.TempDir(), "agent.yaml")
	testenv.Must(t, os.WriteFile(path, []byte("to: [\nconnect: /backup.cap\n"), 0o600))
	err := LoadSettings(fs, []string{"WEIR_CONFIG=" + path})
	SalvageSetting(fs, "connect")
	if err == nil || *connect != "/backup.cap" {
		t.Errorf("got %q and %v, want the capability and an error", *connect, err)
	}
}
