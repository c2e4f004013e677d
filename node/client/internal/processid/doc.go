// Package processid lets a worker identify one run in all its sessions (api.ProcessHeader). The ID cannot belong to the
// client, which may outlive the run and its leases.
package processid
