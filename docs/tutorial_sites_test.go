//go:build e2e && unix

package docs

func init() { tutorialNames["from one device to a hub"] = "sites" }
