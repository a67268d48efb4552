package ui

import "strings"

var settingValues = strings.NewReplacer(
	"SWITCH_ON", "on", "SWITCH_OFF", "off",
	"CACHE_SHARING_ON", "on", "CACHE_SHARING_OFF", "off", "CACHE_SHARING_ALL", "all",
	"SHARE_RULE_LOAD", "load", "SHARE_RULE_OCLUSTER", "ocluster",
)

// AuditDetail returns the detail of an audit entry, with a pool's settings spelled as for weir pool set.
func AuditDetail(detail string) string { return settingValues.Replace(detail) }
