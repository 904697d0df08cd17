"""Clusters with a restarted member that can't catch up."""

from contextlib import contextmanager

from tests.support.certificates import Authority
from tests.support.cluster import HOST, STEADY, Cluster, catch_up, eventually
from tests.support.ports import free_port
from tests.support.v3 import ADMINISTRATOR, call

PASSWORD = ADMINISTRATOR[0][1]["password"]


@contextmanager
def secured_cluster(security, v2_auth=False, **options):
    """Three members. `security` may contain "tls" and "auth"."""
    with Cluster(3, tls="tls" in security, flags=[STEADY, "--bcrypt-cost=4"], **options) as cluster:
        call(cluster.leader, "kv/put", {"key": "first"})
        if "auth" in security:
            for path, message in ADMINISTRATOR:
                call(cluster.leader, path, message)
        with cluster.client(username="root", password=PASSWORD) as etcd:
            if v2_auth and "auth" in security:
                etcd.users.add("root", PASSWORD)
                etcd.auth.enable()
            etcd.set("/last", "")  # with it, the commit index of the earlier writes reaches the disk
        catch_up(cluster)
        yield cluster


def start_unready(member):
    member.start()
    eventually(lambda: member.ask("/version"), "open port")


def restart_cut_off(cluster):
    """Restarts a follower with a peer certificate of the wrong CA, or without TLS on the wrong peer port."""
    member = cluster.followers[0]
    member.kill()
    if cluster.ca:
        issued = Authority(cluster.directory / "wrong").issue("member")
        member.command += [f"--peer-cert-file={issued.cert_file}", f"--peer-key-file={issued.key_file}"]
    else:
        member.command.append(f"--listen-peer-urls=http://{HOST}:{free_port()}")
    start_unready(member)
    return member
