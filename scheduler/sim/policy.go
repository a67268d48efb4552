package sim

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// Policy holds the pool settings that change scheduling decisions.
type Policy struct {
	Learn bool
	Steal bool
}

// Fixed decides like OCluster. Default is the policy of a new pool.
var (
	Fixed   = Policy{}
	Default = Policy{Learn: true, Steal: true}
)

type policySwitch struct {
	name string
	on   *bool
}

func (p *Policy) switches() []policySwitch {
	return []policySwitch{{"learn", &p.Learn}, {"steal", &p.Steal}}
}

// ParsePolicy reads text such as "learn=on,steal=on". Settings that it lacks are off.
func ParsePolicy(text string) (Policy, error) {
	var p Policy
	a := &arguments{words: strings.Split(text, ",")}
	for _, c := range p.switches() {
		*c.on = a.takeOnOff(c.name, false)
	}
	if err := a.checkConsumed(); err != nil {
		return p, fmt.Errorf("policy %s: %w", text, err)
	}
	return p, nil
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
	return strings.Join(words, ",")
}

func (p Policy) applyTo(config *pb.PoolConfig) {
	config.Learn, config.Steal = switchOf(p.Learn), switchOf(p.Steal)
}

func policyOf(config *pb.PoolConfig) Policy {
	return Policy{Learn: config.Learn == pb.Switch_SWITCH_ON, Steal: config.Steal == pb.Switch_SWITCH_ON}
}

func switchOf(on bool) pb.Switch {
	if on {
		return pb.Switch_SWITCH_ON
	}
	return pb.Switch_SWITCH_OFF
}
