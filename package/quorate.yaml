# Quorate node configuration. Each key is a flag of `quorate start`; see man quorate-start.
# After editing, run: systemctl enable --now quorate

data-dir: /var/lib/quorate

# The cluster's nodes. Use the same list on every node; it may include this one.
#join: [n1, n2, n3]

# Or run a single-node cluster:
#bootstrap-expect: 1

# To accept nodes and clients from other hosts, create a key with `quorate keygen`
# and copy it to every node (chown root:quorate, chmod 640).
#cluster-key: /etc/quorate/quorate.key
#api: 0.0.0.0
#peer: 0.0.0.0
#gossip: 0.0.0.0
