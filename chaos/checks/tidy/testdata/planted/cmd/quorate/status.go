package main

import "os/exec"

var status = exec.Command("git", "status")
