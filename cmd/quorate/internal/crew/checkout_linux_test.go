//go:build e2e

package crew

import (
	"os"
	"syscall"
	"testing"
)

func needInotify(t *testing.T) {
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC)
	if err != nil {
		t.Skip("needs inotify") // its limits are shared with other processes
	}
	_ = syscall.Close(fd)
}

func TestLeakHidesNoOtherFinding(t *testing.T) {
	f := newFixture(t)
	needInotify(t)
	site := f.pythonProject()
	f.sh(f.root, "mkdir lib; echo : > lib/total.sh; touch src/stale.py; cp src/stale.py "+site+"; git add .; git commit -qm more")
	f.Setup = "cp -R src/pkg " + site
	f.Test += "';import stale' && L=" + f.root + "/lib && . $L/total.sh && cat $L/../shared"
	f.agent("a", 1, f.obey)
	f.expectRefusal("also opened shared")
	f.AllowOutsideFiles = true
	f.expectOutput("They take lib/total.sh", "opened shared", "also import src/stale.py", "one at a time")
}

func TestAdviceNamesTheDirectoryInPath(t *testing.T) {
	f := serialFixture(t)
	needInotify(t)
	f.sh(f.root, `mkdir -p bin/lib; echo : > bin/lib/sum.sh; printf '#!/bin/sh\n. "$(dirname "$0")/lib/sum.sh"' > bin/total`)
	f.sh(f.root, "chmod +x bin/total; git add .; git commit -qm code")
	t.Setenv("PATH", f.root+"/bin:"+os.Getenv("PATH"))
	f.Test = "total"
	f.agent("a", 1, f.obey)
	f.expectRefusal("--show-toplevel)/bin:$PATH")
}
