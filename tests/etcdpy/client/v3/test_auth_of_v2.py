"""While only v2 has authentication, etcdpy refuses an anonymous watch with a status, which names no cluster."""

from tests.etcdpy.client.v3.servers import start


def test_a_learned_member_proves_its_cluster_by_v2(make_client):
    with start("etcdpy", tls=True) as cluster, cluster.client() as v2:
        v2.users.add("root", "secret")
        v2.auth.enable()
        etcd = make_client(cluster.endpoints, ca=cluster.ca, username="root", password="secret")
        etcd.put("/a", "")
        (endpoint,) = etcd.session.endpoints.known
        endpoint.trusted = False
        assert etcd.run(etcd.session.belongs_to_cluster(endpoint, 20))
        endpoint.trusted, etcd.session._cluster_id = False, 1
        assert not etcd.run(etcd.session.belongs_to_cluster(endpoint, 20))
