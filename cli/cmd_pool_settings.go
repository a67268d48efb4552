package cli

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// The flags of weir pool create and weir pool set are generated from the table fsm.Settings, so a new setting
// goes there. Every value is an int64, and 0 means "not given". The suffix of the field's name (_ms or _bytes)
// decides how a value is parsed and shown. A switch is a setting that is on or off.

// setting adds command-line naming and formatting to an entry of fsm.Settings.
type setting struct{ *fsm.Setting }

// poolSettings returns all settings of a pool.
func poolSettings() (list []setting) {
	for i := range fsm.Settings {
		list = append(list, setting{&fsm.Settings[i]})
	}
	return list
}

// cutUnit splits the field's name into its base name and its unit suffix.
func (s setting) cutUnit() (name, unit string) {
	for _, unit := range []string{"_ms", "_bytes"} {
		if name, ok := strings.CutSuffix(string(s.Field), unit); ok {
			return name, unit
		}
	}
	return string(s.Field), ""
}

// flagName is the name of the setting's flag.
func (s setting) flagName() string {
	name, _ := s.cutUnit()
	return strings.ReplaceAll(name, "_", "-")
}

// defaultsToUnlimited reports whether the setting has no limit by default. For such a setting, 0
// also means no limit.
func (s setting) defaultsToUnlimited() bool { return s.Default == 0 && s.DefaultIs == "" }

// isCacheSharing reports whether the setting is --share-caches, which accepts "all" besides "on"
// and "off".
func (s setting) isCacheSharing() bool { return s.Field == "share_caches" }

// isShareRule reports whether the setting is --shares, whose values are in shareRuleNames.
func (s setting) isShareRule() bool { return s.Field == "shares" }

// shareRuleNames are the words for the values of pb.ShareRule.
var shareRuleNames = []string{pb.ShareRule_SHARE_RULE_LOAD: "load", pb.ShareRule_SHARE_RULE_OCLUSTER: "ocluster"}

// formatValue formats a value in the flag's syntax.
func (s setting) formatValue(n int64) string {
	switch _, unit := s.cutUnit(); {
	case s.isCacheSharing() && n == int64(pb.CacheSharing_CACHE_SHARING_ALL):
		return "all"
	case s.isShareRule() && n < int64(len(shareRuleNames)):
		return shareRuleNames[n]
	case s.IsSwitch():
		return switchWords[pb.Switch(n)]
	case unit == "_ms":
		d := (time.Duration(n) * time.Millisecond).String()
		if short, ok := strings.CutSuffix(d, "m0s"); ok {
			d = short + "m"
		}
		if short, ok := strings.CutSuffix(d, "h0m"); ok {
			d = short + "h"
		}
		return d
	case unit == "_bytes":
		return bytesize.Size(n).String()
	}
	return strconv.FormatInt(n, 10)
}

// defaultText returns the default as shown in the help and the manual.
func (s setting) defaultText() string {
	switch {
	case s.DefaultIs != "":
		return s.DefaultIs
	case s.defaultsToUnlimited():
		return "no limit"
	case s.Initial != 0:
		return s.formatValue(s.Initial)
	}
	return s.formatValue(s.Default)
}

// settingFlag implements pflag.Value for a pool setting. It stores the parsed value in config.
type settingFlag struct {
	setting
	config *pb.PoolConfig
}

func (f settingFlag) String() string {
	if f.Setting == nil || f.Of(f.config) == 0 {
		// Return no text, so that pflag adds no default: the flag's help already states it.
		return ""
	}
	return f.formatValue(f.Of(f.config))
}

func (f settingFlag) Type() string {
	switch _, unit := f.cutUnit(); {
	case f.isCacheSharing():
		return "on|off|all"
	case f.isShareRule():
		return "load|ocluster"
	case f.IsSwitch():
		return "on|off"
	case unit == "_ms":
		return "duration"
	case unit == "_bytes":
		return new(bytesize.Size).Type()
	}
	return "int"
}

func (f settingFlag) Set(text string) (err error) {
	var n int64
	switch _, unit := f.cutUnit(); {
	case f.isCacheSharing() && strings.EqualFold(text, "all"):
		n = int64(pb.CacheSharing_CACHE_SHARING_ALL)
	case f.isShareRule():
		n = int64(slices.Index(shareRuleNames, strings.ToLower(text)))
		if n <= 0 {
			err = errors.New("want load or ocluster")
		}
	case f.IsSwitch():
		n, err = parseSwitchSetting(text)
	case unit == "_ms":
		n, err = parseMillis(text)
	case unit == "_bytes":
		var size bytesize.Size
		err = size.Set(text)
		n = int64(size)
	default:
		n, err = strconv.ParseInt(text, 0, 64)
	}
	if err != nil {
		return err
	}
	f.Setting.Set(f.config, n)
	if f.Of(f.config) != n {
		return fmt.Errorf("want at most %d", f.Max)
	}
	return nil
}

// addPoolFlags adds a flag for each setting. Settings that are not given keep their defaults.
func addPoolFlags(fs *pflag.FlagSet, p *pb.PoolConfig) {
	for _, s := range poolSettings() {
		colon := ""
		if s.DefaultIs != "" || s.defaultsToUnlimited() {
			colon = ":"
		}
		fs.Var(settingFlag{s, p}, s.flagName(), fmt.Sprintf("%s (default%s %s)", s.Help, colon, s.defaultText()))
	}
}

// poolSections returns the arguments for setFlagSections: the title of each help section, followed
// by the names of its flags.
func poolSections() (titlesAndFlags []string) {
	for _, s := range poolSettings() {
		if n := len(titlesAndFlags); n == 0 || titlesAndFlags[n-2] != s.Section {
			titlesAndFlags = append(titlesAndFlags, s.Section, s.flagName())
		} else {
			titlesAndFlags[n-1] += " " + s.flagName()
		}
	}
	return titlesAndFlags
}

// settingsGivenAsZero returns the flags of the limits that the user removed by setting them to 0.
// The protocol reads 0 as "not given", so the caller must reset these settings instead. It returns
// an error for 0 in a setting that needs a value.
func settingsGivenAsZero(fs *pflag.FlagSet) (lifted []string, err error) {
	for _, s := range poolSettings() {
		switch f := fs.Lookup(s.flagName()); {
		// The flag was not given, or its value is not 0: String returns "" only for 0.
		case !f.Changed || f.Value.String() != "":
		case s.defaultsToUnlimited():
			lifted = append(lifted, f.Name)
		default:
			return nil, cmdenv.UsageError("--%s 0: want a value above 0; to restore the default, use `weir pool set POOL --reset %s`",
				f.Name, f.Name)
		}
	}
	return lifted, nil
}

// poolFlagNames returns the names of the flags that addPoolFlags adds.
func poolFlagNames() (names []string) {
	for _, s := range poolSettings() {
		names = append(names, s.flagName())
	}
	return names
}

// poolFields translates flag names to the protocol's field names, which include the unit.
func poolFields(flags []string) (fields []string, err error) {
	all := poolSettings()
	names := poolFlagNames()
	for _, flag := range flags {
		i := slices.Index(names, flag)
		if i < 0 {
			return nil, cmdenv.UsageError("--reset %s: there is no such setting; use any of %s", flag, strings.Join(names, ", "))
		}
		fields = append(fields, string(all[i].Field))
	}
	return fields, nil
}

// settingsText formats a pool's effective settings as two lists of NAME=VALUE: the values that were
// set explicitly, and the defaults.
func settingsText(p *pb.Pool) (set, defaults string) {
	inherited := "" // defaults of older releases that the pool still uses
	for _, s := range poolSettings() {
		value := s.formatValue(s.Of(p.Effective))
		if s.Of(p.Effective) == 0 {
			if !s.defaultsToUnlimited() {
				continue // the node decides the default
			}
			value = "none"
		}
		switch pair := " " + s.flagName() + "=" + value; {
		// Initial is today's default, which the cluster stores in a new pool. So it is not the user's choice.
		case s.Of(p.Config) != 0 && s.Of(p.Config) != s.Initial:
			set += pair
		// The pool is older than today's default. Its value differs from the help, so list it as set.
		case s.OldPoolsKeepDefault && s.Of(p.Effective) != s.Initial:
			inherited += pair
		default:
			defaults += pair
		}
	}
	return strings.TrimSpace(set + inherited), strings.TrimSpace(defaults)
}

// switchWords holds the text for each value of a switch. An unset switch has no text, because the
// help states its default.
var switchWords = map[pb.Switch]string{pb.Switch_SWITCH_ON: "on", pb.Switch_SWITCH_OFF: "off"}

// parseSwitchSetting parses on or off, and returns the numeric value of the pb.Switch.
func parseSwitchSetting(text string) (int64, error) {
	isOn, err := cmdline.ParseSwitch(text)
	if isOn {
		return int64(pb.Switch_SWITCH_ON), err
	}
	return int64(pb.Switch_SWITCH_OFF), err
}

// parseMillis parses a duration in Go's syntax and returns it in milliseconds.
func parseMillis(text string) (int64, error) {
	d, err := time.ParseDuration(text)
	if err == nil && d < 0 {
		err = fmt.Errorf("%q is negative", text)
	}
	return d.Milliseconds(), err
}
