package setup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/proto/pb"
)

// The cluster keeps a record for each node name: the settings in which the node differs from one that weir
// setup has just installed. A setting that is not in the record has its "usual value". When a node's machine
// is replaced or restored, the recorded settings are carried over to the new machine.

// Carried holds the settings that a new node takes over, and those that it cannot take over.
type Carried struct {
	Settings []CarriedSetting // sorted by file and key
	Files    []string         // see pb.NodeSettings; after FitMachine, only those that the new machine lacks

	// FitMachine sets these fields.
	KeptFiles       []string // configuration files that the machine has already, and keeps
	UsesBucket      bool     // the node will store files in a bucket
	LacksBucketKeys bool     // files-bucket is left out, because the node would not start with it
	hasDropIns      bool     // systemd has drop-ins for the node's service; only checked with LacksBucketKeys
}

// CarriedSetting is one setting of Carried.
type CarriedSetting struct {
	SettingID
	Value   SettingValue
	Remark  string // how the value differs from the node's old one, or from those of the other nodes
	LeftOut string // why the new node does not get the value; empty: it does
}

// SettingID names a key of NodeConfig or AgentConfig.
type SettingID struct{ File, Key string }

// SettingValue is a node's value for a key. The zero value stands for the usual value.
type SettingValue struct {
	Text              string
	IsSet, IsWithheld bool // withheld: the record lacks the text, because it may contain a password
}

// String returns the value for a message.
func (v SettingValue) String() string {
	switch {
	case !v.IsSet:
		return "the usual value"
	case v.IsWithheld:
		return "a hidden value"
	}
	return cmp.Or(v.Text, `""`)
}

var (
	filesBucketID = SettingID{NodeConfig, "files-bucket"}
	profileID     = SettingID{NodeConfig, "profile"}
)

// isClusterWide reports whether all nodes of a cluster should have the same value.
func (id SettingID) isClusterWide() bool {
	isNamed := slices.Contains([]string{"profile", "snapshot-entries", "files-budget", "files-bucket"}, id.Key)
	return id.File == NodeConfig && (isNamed || id.describesBucket())
}

// describesBucket reports whether the setting says how to reach the bucket that its file names.
func (id SettingID) describesBucket() bool { return strings.HasPrefix(id.Key, "s3-") }

// FindRecord returns the settings of the named node, or nil.
func FindRecord(recorded []*pb.NodeSettings, name string) *pb.NodeSettings {
	if i := slices.IndexFunc(recorded, func(r *pb.NodeSettings) bool { return r.Name == name }); i >= 0 {
		return recorded[i]
	}
	return nil
}

// ChooseSettings returns the settings for a new node: those last recorded for its name. But the operator may have
// changed the other nodes since. So a cluster-wide setting gets the value on which the running nodes agree, and
// other differences get a remark. replaced names the nodes that do not run, even if their records still say so.
func ChooseSettings(name string, recorded []*pb.NodeSettings, replaced []string) Carried {
	own := FindRecord(recorded, name)
	running := slices.DeleteFunc(slices.Clone(recorded), func(r *pb.NodeSettings) bool {
		return r.GoneMs != 0 || slices.Contains(replaced, r.Name) // GoneMs is 0 while the node answers
	})
	others := slices.DeleteFunc(slices.Clone(running), func(r *pb.NodeSettings) bool { return r == own })
	c := Carried{Files: own.GetFiles()}
	for _, id := range listSettingIDs(append([]*pb.NodeSettings{own}, running...)) {
		s := CarriedSetting{SettingID: id, Value: findValue(own, id)}
		differing := slices.IndexFunc(others, func(r *pb.NodeSettings) bool { return findValue(r, id) != s.Value })
		switch {
		case differing < 0: // all other running nodes have the same value
		case id.isClusterWide() && agreeOn(running, id):
			if own != nil {
				s.Remark = fmt.Sprintf("as on the other nodes; %s had %s", name, s.Value)
			}
			s.Value = findValue(others[0], id)
		case agreeOn(others, id):
			s.Remark = fmt.Sprintf("the other nodes have %s", findValue(others[0], id))
		case id.isClusterWide():
			s.Remark = fmt.Sprintf("%s has %s", others[differing].Name, findValue(others[differing], id))
		}
		if s.Value.IsSet || s.Remark != "" {
			c.Settings = append(c.Settings, s)
		}
	}
	return c
}

// listSettingIDs returns the settings that any of the records has, those of the node first. It ignores what no
// sound node reports.
func listSettingIDs(records []*pb.NodeSettings) (ids []SettingID) {
	for _, file := range []string{NodeConfig, AgentConfig} {
		keys := map[string]bool{}
		for _, r := range records {
			for _, s := range r.GetSettings() {
				if s.File == file && !slices.Contains(identityKeys, s.Key) {
					keys[s.Key] = true
				}
			}
		}
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			ids = append(ids, SettingID{file, key})
		}
	}
	return ids
}

func findValue(record *pb.NodeSettings, id SettingID) SettingValue {
	for _, s := range record.GetSettings() {
		if s.File == id.File && s.Key == id.Key {
			return SettingValue{Text: s.Value, IsSet: true, IsWithheld: s.Withheld}
		}
	}
	return SettingValue{}
}

func agreeOn(records []*pb.NodeSettings, id SettingID) bool {
	return !slices.ContainsFunc(records, func(r *pb.NodeSettings) bool { return findValue(r, id) != findValue(records[0], id) })
}

// CarryToNode returns the settings that a node has copied from another node's file.
func (i Inheritance) CarryToNode() (c Carried) {
	all := parseSettings([]byte(i.Settings))
	if i.Profile != "" {
		c.Settings = append(c.Settings, CarriedSetting{SettingID: profileID, Value: SettingValue{Text: i.Profile, IsSet: true}})
	}
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if value := all[key]; value.ShortTag() != "!!null" {
			c.Settings = append(c.Settings, CarriedSetting{
				SettingID: SettingID{NodeConfig, key},
				Value:     SettingValue{Text: value.Value, IsSet: true},
			})
		}
	}
	return c
}

// NamesFilesBucket reports whether the copied settings have a bucket for files.
func (i Inheritance) NamesFilesBucket() bool { return i.CarryToNode().givenValue(filesBucketID) != "" }

// IsGiven reports whether the new node gets a value other than the usual one.
func (s CarriedSetting) IsGiven() bool { return s.Value.IsSet && s.LeftOut == "" }

// IsProfile reports whether the setting is the node's timing profile.
func (id SettingID) IsProfile() bool { return id == profileID }

// givenValue returns the value that the new node gets, or "" for the usual one.
func (c Carried) givenValue(id SettingID) string {
	if i := slices.IndexFunc(c.Settings, func(s CarriedSetting) bool { return s.SettingID == id && s.IsGiven() }); i >= 0 {
		return c.Settings[i].Value.Text
	}
	return ""
}

// Profile returns the new node's timing profile, or "" for that of the plan.
func (c Carried) Profile() string { return c.givenValue(profileID) }

// AddTo puts the settings into the file of the new node.
func (c Carried) AddTo(f *NodeFile) {
	f.Profile = cmp.Or(c.Profile(), f.Profile)
	usualAgentLines := strings.SplitAfter(backupSettings, "\n")
	var nodeLines, agentLines string
	for _, s := range c.Settings {
		switch {
		case !s.IsGiven() || s.IsProfile():
		case s.File == NodeConfig:
			nodeLines += s.formatLine()
		default:
			agentLines += s.formatLine()
			usualAgentLines = slices.DeleteFunc(usualAgentLines, func(line string) bool { return strings.HasPrefix(line, s.Key+":") })
		}
	}
	f.Settings = nodeLines
	if agentLines != "" {
		f.AgentConfig = appendSettings(strings.Join(usualAgentLines, ""), agentLines)
	}
}

// formatLine returns the setting as YAML, without quotes around numbers and truth values.
func (s CarriedSetting) formatLine() string {
	var value any = s.Value.Text
	if _, err := strconv.ParseUint(s.Value.Text, 10, 64); err == nil || s.Value.Text == "true" || s.Value.Text == "false" {
		value = &yaml.Node{Kind: yaml.ScalarNode, Value: s.Value.Text}
	}
	line, _ := yaml.Marshal(map[string]any{s.Key: value}) // scalars cannot fail
	return string(line)
}
