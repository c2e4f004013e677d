//go:build e2e && unix

package docs

func init() { tutorialNames["a batch of shell jobs"] = "shell" }
