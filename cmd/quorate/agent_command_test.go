package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A script with a missing interpreter would fail every task, so it is rejected up front.
func TestMissingInterpreterIsReported(t *testing.T) {
	for first, want := range map[string]string{
		"#!/bin/sh":                        "",
		"#! /bin/sh -e":                    "",
		"#!/usr/bin/env sh":                "",
		"#!/usr/bin/env -S no-such-reader": "", // env options are not parsed
		"#!":                               "",
		"\x7fELF":                          "",
		"":                                 "",
		"#!/bin/sh\r":                      "has CR LF line endings",
		"#!/no/such/reader -x":             `needs the interpreter "/no/such/reader", which was not found`,
		"#!/usr/bin/env no-such-reader":    `needs the interpreter "no-such-reader"`,
	} {
		script := filepath.Join(t.TempDir(), "script")
		if err := os.WriteFile(script, []byte(first+"\nexit 0\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := checkExecutable([]string{script}); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", first, err, want)
		}
	}
}
