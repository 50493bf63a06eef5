// The verbs that change a cluster's members or its leader. A change that timed out may have taken
// effect, so its repetition accepts the error that says so.

package main

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"oxetcd/tests/launcher/step"
)

func unless(err, accepted error) error {
	if errors.Is(err, accepted) {
		return nil
	}
	return err
}

// members needs no quorum, which a cluster lacks until its second voter has started.
func (h *host) members() (members []*pb.Member) {
	h.insist(func(ctx context.Context, c *clientv3.Client) error {
		response, err := c.MemberList(ctx, clientv3.WithSerializable())
		if err == nil {
			members = response.Members
		}
		return err
	})
	return members
}

func (h *host) isAddressOf(m *pb.Member) bool { return slices.Contains(m.PeerURLs, h.member.PeerURL()) }

// idAt returns the ID of the member that this host knows at the other's address.
func (h *host) idAt(other *host) uint64 {
	members := h.members()
	index := slices.IndexFunc(members, other.isAddressOf)
	step.Require(index >= 0, "%s knows no member at %s", h.member.Name, other.member.Name)
	return members[index].ID
}

// cluster returns the hosts of the members that a host knows.
func (s *site) cluster(via *host) (names string) {
	members := via.members()
	for name, h := range s.hosts {
		if slices.ContainsFunc(members, h.isAddressOf) {
			names += name
		}
	}
	return sorted(names)
}

// lead makes a member the leader, because many endings depend on who leads.
func (s *site) lead(a action) {
	h := s.host(a.hosts)
	id := h.awaitService()
	peers := s.all(s.cluster(h))
	transfer := func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MoveLeader(ctx, id)
		return err
	}

	h.insist(func(context.Context, *clientv3.Client) (err error) {
		for _, peer := range peers {
			if err = peer.call(transfer); err == nil {
				break
			}
		}
		return err
	})
}

// join adds an empty member. kubeadm adds it as a learner, and then promotes it.
func (s *site) join(a action) {
	h, via := s.host(a.hosts), s.host(a.options["via"])
	h.erase()
	via.insist(func(ctx context.Context, c *clientv3.Client) error {
		// Once a second voter is added, the error is about the missing quorum instead.
		if slices.ContainsFunc(via.members(), h.isAddressOf) {
			return nil
		}

		add := c.MemberAdd
		if a.has("learner") {
			add = c.MemberAddAsLearner
		}
		_, err := add(ctx, []string{h.member.PeerURL()})
		return unless(err, rpctypes.ErrPeerURLExist)
	})
	via.isSole = false

	id := via.idAt(h)
	h.volume = volume{manifest: manifest{listed: s.cluster(via), joins: true}, origin: via.origin}
	s.launch(h, h.manifest, "")
	if a.has("learner") {
		via.insist(func(ctx context.Context, c *clientv3.Client) error {
			_, err := c.MemberPromote(ctx, id)
			return unless(err, rpctypes.ErrMemberNotLearner)
		})
	}
	h.awaitService()
}

func (s *site) remove(a action) {
	via := s.host(a.options["via"])
	id := via.idAt(s.host(a.hosts))
	via.insist(func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberRemove(ctx, id)
		return unless(err, rpctypes.ErrMemberNotFound)
	})
}

// update gives the member that is known at one host's peer URL that of another host.
func (s *site) update(a action) {
	via := s.host(a.options["via"])
	id := via.idAt(s.host(a.hosts))
	via.insist(func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberUpdate(ctx, id, []string{s.host(a.options["to"]).member.PeerURL()})
		return unless(err, rpctypes.ErrPeerURLExist)
	})
}
