# /etc/copycat/copycat.yaml. The keys are the flags of copycat serve.

# The address at which peers reach this node.
host: 10.1.0.1
dc: berlin
# Use wan if the nodes are in several regions.
profile: lan
# All nodes share these two lines. The three found the cluster when all are running, and later ones join it.
peers: [10.1.0.1, 10.2.0.1, 10.3.0.1]
bootstrap-expect: 3
# The same on all nodes. copycat keygen creates it.
cluster-key-file: /etc/copycat/cluster.key
# The status page, metrics and probes. They have no login, so every user of this machine can read them.
#http: 127.0.0.1:8080
# A continuous archive, the same on all nodes. Put the AWS_ variables into /etc/copycat/archive.env.
# For a shared directory, also add it to ReadWritePaths= in the unit. It must support hard links, and
# the user copycat must have the same UID on all machines.
#archive: s3://bucket/copycat
#archive-keep: 168h
