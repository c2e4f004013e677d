package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestGeneratedAliasesAreCurrent(t *testing.T) {
	want, err := generate("../..")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join("../..", outputFile)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is out of date (read error: %v); run go generate ./ledger/...", outputFile, err)
	}
}
