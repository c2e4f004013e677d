package files

// InheritOwner does nothing on Windows, where new files inherit their directory's permissions.
func InheritOwner(...string) (apply func() error) { return func() error { return nil } }
