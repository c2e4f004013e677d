package main

import (
	"flag"
	"fmt"
	"os"
)

// outputFile is the generated file in a package's directory.
const outputFile = "command_generated.go"

func main() {
	kinds := flag.Bool("kinds", false, "write the table of all kinds; run it in ledger/"+wireDir)
	flag.Parse()
	if err := run(*kinds); err != nil {
		fmt.Fprintln(os.Stderr, "codecgen:", err)
		os.Exit(1)
	}
}

func run(kinds bool) error {
	generateFile, dir, output := generate, ".", outputFile
	if kinds {
		generateFile, dir, output = generateKinds, "../..", kindsFile
	}
	code, err := generateFile(dir)
	if err != nil {
		return err
	}
	return os.WriteFile(output, code, 0o644)
}
