// Package coding describes the supported coding agents: their settings files, hook events and hook
// responses.
//
// Each agent's settings are defined by one entry in Agents. The package only parses and generates
// text. It does not read or write agents' files or contact the cluster.
package coding
