package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: chart PAGE.md RESULTS.jsonl...")
		os.Exit(2)
	}
	if err := update(os.Args[1], os.Args[2:], published); err != nil {
		fmt.Fprintln(os.Stderr, "chart:", err)
		os.Exit(1)
	}
}

// update rewrites the page and its chart. It changes neither if a result is missing or invalid.
func update(page string, resultFiles []string, comparisons []comparison) error {
	rows, err := readRows(resultFiles, comparisons)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	updated, found := replaceFirstTable(string(text), markdownTable(rows))
	if !found {
		return fmt.Errorf("%s has no table to replace", page)
	}
	return errors.Join(
		os.WriteFile(page, []byte(updated), 0o666),
		os.WriteFile(strings.TrimSuffix(page, ".md")+".svg", []byte(svgChart(rows)), 0o666),
	)
}
