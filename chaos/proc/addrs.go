package proc

// Addrs returns n distinct free loopback addresses, for processes outside a [Cluster].
func Addrs(n int) ([]string, error) {
	ports, err := freePorts(n)
	if err != nil {
		return nil, err
	}
	addrs := make([]string, n)
	for i, p := range ports {
		addrs[i] = loopback(p)
	}
	return addrs, nil
}
