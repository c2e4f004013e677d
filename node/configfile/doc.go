// Package configfile reads the files of quorate apply and writes the output of quorate export.
//
// A file is YAML or JSON. Each of its documents is an object with the field kind, or a list of such
// objects. A field NAME_env or NAME_file takes the text of the field NAME from an environment
// variable, or from a file relative to the one that refers to it. The package knows no kind: the node
// validates the objects.
//
// # Applying
//
// POST /v1/apply and GET /v1/export are the HTTP operations. After a failed write, the response has status 200 and an
// "error" field. In Go, use configfile.Load, Client.Apply and Client.ExportConfig. Among concurrent runs, the last
// write of each object wins.
package configfile
