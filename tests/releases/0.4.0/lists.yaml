zeebe.broker.cluster.metadata: ["dsn=db;name=shop", "tags=a,b=c"]
