package main

import (
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/quorate/quorate/chaos/proc"
)

func init() {
	commands["until"], commands["glob"], commands["damage"], commands["addresses"] = until, glob, damage, addresses
}

// untilWithin is the timeout of the until command.
const untilWithin = 2 * time.Minute

// until implements "until PATTERN COMMAND…": it repeats a command until its standard output
// matches.
func until(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until PATTERN COMMAND…")
	}
	want := regexp.MustCompile("(?m)" + args[0])
	for end := time.Now().Add(untilWithin); ; time.Sleep(100 * time.Millisecond) { // poll: there is no event to wait for
		err := ts.Exec(args[1], args[2:]...)
		if err == nil && want.MatchString(ts.ReadFile("stdout")) {
			return
		}
		if time.Now().After(end) {
			ts.Fatalf("no %s within %v: %v", args[0], untilWithin, err)
		}
	}
}

// addresses implements "addresses VARIABLE…": it sets each variable to a free loopback address.
func addresses(ts *testscript.TestScript, neg bool, args []string) {
	free, err := proc.Addrs(len(args))
	ts.Check(err)
	for i, name := range args {
		ts.Setenv(name, free[i])
	}
}

// glob implements "glob VARIABLE PATTERN": it sets the variable to the first matching file.
func glob(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: glob VARIABLE PATTERN")
	}
	list, err := filepath.Glob(ts.MkAbs(args[1]))
	ts.Check(err)
	if len(list) == 0 {
		ts.Fatalf("no file %s", args[1])
	}
	ts.Setenv(args[0], list[0])
}

// damage implements "damage FILE": it flips a bit in the middle of the file.
func damage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: damage FILE")
	}
	path := ts.MkAbs(args[0])
	b, err := os.ReadFile(path)
	ts.Check(err)
	b[len(b)/2] ^= 1
	ts.Check(os.WriteFile(path, b, 0o600))
}
