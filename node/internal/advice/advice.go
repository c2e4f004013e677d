package advice

import "strings"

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
