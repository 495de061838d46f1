"""networking.k8s.io: Ingress, IngressClass, NetworkPolicy, IPAddress and ServiceCIDR."""
