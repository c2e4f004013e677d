package advice

import (
	"strings"

	"github.com/quorate/quorate/node/api"
)

const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.,:/@"

// Quote returns s as one shell word.
func Quote(s string) string {
	if s != "" && strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Flag returns " --name value", or "" if value is empty.
func Flag(name, value string) string {
	switch {
	case value == "":
		return ""
	case value[0] == '-':
		return " --" + name + "=" + Quote(value)
	}
	return " --" + name + " " + Quote(value)
}

// Resume returns the command that ends a pause.
func Resume(p *api.Pause) string {
	if p.PausedAt == nil && p.FleetID != "" { // a disabled fleet has no stored pause
		return "quorate fleet enable " + Quote(p.FleetID)
	}
	return "quorate resume" + Flag("fleet", p.FleetID) + Flag("capability", p.Capability) + Flag("task", p.TaskID)
}
