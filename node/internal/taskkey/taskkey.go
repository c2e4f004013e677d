package taskkey

import (
	"strconv"
	"strings"
)

// minFormat is the ledger format at which every node accepts task API keys.
const minFormat = 7

const (
	separator      = "~" // no token contains it, and a URL needs no escape for it
	reusableSuffix = "~r"
)

// Key is a token, and the lease that it names, if any.
type Key struct {
	Token string
	Task  string
	Epoch uint64

	// Reusable marks a key that a program may cache for later tasks, because it comes from a function that used to
	// return the plain token.
	Reusable bool
}

// Text returns the key for a cluster with the given ledger format, or the token if that cluster may not accept it.
func (k Key) Text(ledgerFormat int) string {
	if ledgerFormat < minFormat {
		return k.Token
	}
	text := k.Token + separator + k.Task + separator + strconv.FormatUint(k.Epoch, 10)
	if k.Reusable {
		text += reusableSuffix
	}
	return text
}

// Parse splits a task API key. It returns any other text whole as the token, so a malformed key fails authentication
// instead of naming no lease.
func Parse(text string) Key {
	rest, reusable := strings.CutSuffix(text, reusableSuffix)
	token, rest, _ := strings.Cut(rest, separator)
	task, number, _ := strings.Cut(rest, separator)
	if task == "" {
		return Key{Token: text}
	}
	epoch, err := strconv.ParseUint(number, 10, 64)
	if err != nil || epoch == 0 {
		return Key{Token: text}
	}
	return Key{Token: token, Task: task, Epoch: epoch, Reusable: reusable}
}
