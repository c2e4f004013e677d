package main

import (
	"fmt"
	"os"
)

func show(name string) { fmt.Fprintln(os.Stdout, name) }
