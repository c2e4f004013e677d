package batch

import (
	"errors"
	"os"
)

var errWindows = errors.New("a batch needs /bin/sh and Unix process groups; on Windows, use WSL")

func checkPlatform() error { return errWindows }

func lock(*os.File) error { return errWindows }
