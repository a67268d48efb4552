package sim

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// Policy holds the pool settings that change scheduling decisions.
type Policy struct {
	Learn  bool
	Steal  bool
	ByLoad bool // shares=load instead of shares=ocluster; this also turns on hold-back, as in a new pool

	IgnoresMemory bool // reserve-memory=off
}

// Fixed is the policy that decides like OCluster. Default is the policy of a new pool.
var (
	Fixed   = Policy{}
	Default = Policy{Learn: true, Steal: true, ByLoad: true}
)

type policySwitch struct {
	name string
	on   *bool
}

func (p *Policy) switches() []policySwitch {
	return []policySwitch{{"learn", &p.Learn}, {"steal", &p.Steal}}
}

// ParsePolicy reads text such as "learn=on,steal=on". Settings that the text does not name keep
// their values from Fixed.
func ParsePolicy(text string) (Policy, error) {
	var p Policy
	a := &arguments{words: strings.Split(text, ",")}
	p.takeSettings(a)
	if err := a.checkConsumed(); err != nil {
		return p, fmt.Errorf("policy %s: %w", text, err)
	}
	return p, nil
}

// takeSettings changes the settings that the arguments name.
func (p *Policy) takeSettings(a *arguments) {
	for _, c := range p.switches() {
		*c.on = a.takeOnOff(c.name, *c.on)
	}
	p.IgnoresMemory = !a.takeOnOff("reserve-memory", !p.IgnoresMemory)
	switch rule := a.takeText("shares"); rule {
	case "":
	case "load", "ocluster":
		p.ByLoad = rule == "load"
	default:
		a.setError("shares=%s is neither load nor ocluster", rule)
	}
}

// String returns the text that ParsePolicy reads.
func (p Policy) String() string {
	var words []string
	for _, c := range p.switches() {
		if *c.on {
			words = append(words, c.name+"=on")
		} else {
			words = append(words, c.name+"=off")
		}
	}
	if p.ByLoad {
		words = append(words, "shares=load")
	}
	if p.IgnoresMemory {
		words = append(words, "reserve-memory=off")
	}
	return strings.Join(words, ",")
}

func (p Policy) applyTo(config *pb.PoolConfig) {
	config.Learn = switchOf(p.Learn)
	config.Steal = switchOf(p.Steal)
	config.HoldBack = switchOf(p.ByLoad)
	config.ReserveMemory = switchOf(!p.IgnoresMemory)
	config.Shares = pb.ShareRule_SHARE_RULE_OCLUSTER
	if p.ByLoad {
		config.Shares = pb.ShareRule_SHARE_RULE_LOAD
	}
}

func policyOf(config *pb.PoolConfig) Policy {
	return Policy{
		Learn: config.Learn == pb.Switch_SWITCH_ON, Steal: config.Steal == pb.Switch_SWITCH_ON,
		ByLoad: config.Shares == pb.ShareRule_SHARE_RULE_LOAD, IgnoresMemory: config.ReserveMemory != pb.Switch_SWITCH_ON,
	}
}

func switchOf(on bool) pb.Switch {
	if on {
		return pb.Switch_SWITCH_ON
	}
	return pb.Switch_SWITCH_OFF
}
