# Settings of the link from this site to its hub. Each key is a flag of `quorate link run`;
# see man quorate-link. Install the file from `quorate site add`, edit this one, and start the link:
#   install -m 640 -g quorate shop-7.link /etc/quorate/site.link
#   systemctl enable --now quorate-link

# The admin socket in the node's data-dir.
api: unix:/var/lib/quorate/admin.sock

# Tasks that come from the hub, and run here.
#take: ["count:*", "dose:*"]

# Tasks that are submitted here, and run at the hub.
#send: ["store:*"]
