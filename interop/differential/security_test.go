package differential_test

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

var securityScenarios = []scenario{
	{name: "acls", play: acls},
	{name: "credentials", play: credentials},
	{name: "quotas", play: quotas},
	{name: "logins", play: logins},
	{name: "denied", play: denied},
}

func (s *session) acl() kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType:        oneOf(s, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId),
		ResourceName:        oneOf(s, "*", "a", "ab", "ö"),
		ResourcePatternType: oneOf(s, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed),
		Principal:           "User:" + s.name("u"), Host: oneOf(s, "*", "127.0.0.1"),
		Operation:      oneOf(s, kmsg.ACLOperationAll, kmsg.ACLOperationRead, kmsg.ACLOperationDescribe),
		PermissionType: oneOf(s, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny),
	}
}

func (s *session) aclFilter() kmsg.DeleteACLsRequestFilter {
	a := s.acl()
	const anything = 1
	return kmsg.DeleteACLsRequestFilter{
		ResourceType: oneOf(s, anything, anything, a.ResourceType), ResourceName: oneOf(s, nil, &a.ResourceName),
		ResourcePatternType: oneOf(s, anything, kmsg.ACLResourcePatternTypeMatch, a.ResourcePatternType),
		Principal:           &a.Principal, Host: oneOf(s, nil, nil, &a.Host),
		Operation: oneOf(s, anything, anything, a.Operation), PermissionType: oneOf(s, anything, anything, a.PermissionType),
	}
}

func aclsLike(f kmsg.DeleteACLsRequestFilter) *kmsg.DescribeACLsRequest {
	return &kmsg.DescribeACLsRequest{
		ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	}
}

func acls(s *session) {
	type acl = kmsg.CreateACLsRequestCreation
	a := s.acl()
	ask(s, "random", &kmsg.CreateACLsRequest{Creations: []acl{a, a, s.acl(), s.acl(), s.acl(), s.acl(), s.acl(), s.acl()}})
	s.settle()
	for range 10 {
		ask(s, "random", aclsLike(s.aclFilter()))
	}
	ask(s, "random", &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{s.aclFilter()}})
	f := s.aclFilter()
	ask(s, "a filter twice", &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{f, f}})
	ask(s, "no filters", &kmsg.DeleteACLsRequest{})
	ask(s, "no ACLs", &kmsg.CreateACLsRequest{})
	odd := func(label string, edit func(*acl)) {
		a := s.acl()
		edit(&a)
		ask(s, label, &kmsg.CreateACLsRequest{Creations: []acl{a}})
	}
	odd("an empty name", func(a *acl) { a.ResourceName = "" })
	odd("another cluster", func(a *acl) { a.ResourceType = kmsg.ACLResourceTypeCluster })
	odd("a principal without a type", func(a *acl) { a.Principal = s.name("u") })
	odd("a principal of another type", func(a *acl) { a.Principal = "Group:" + s.name("u") })
	odd("a host name", func(a *acl) { a.Host = "example" })
	odd("an operation that the resource lacks", func(a *acl) { a.Operation = kmsg.ACLOperationIdempotentWrite })
	odd("a delegation token", func(a *acl) { a.ResourceType = kmsg.ACLResourceTypeDelegationToken })
}

func credentials(s *session) {
	type set = kmsg.AlterUserSCRAMCredentialsRequestUpsertion
	type remove = kmsg.AlterUserSCRAMCredentialsRequestDeletion
	of := func(name string, mechanism int8, iterations int32) set {
		return set{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("sixteen bytes..."), SaltedPassword: make([]byte, 32*max(1, mechanism))}
	}
	alter := func(label string, sets []set, removals ...remove) {
		ask(s, label, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: sets, Deletions: removals})
	}
	describe := func(label string, names ...string) {
		req := &kmsg.DescribeUserSCRAMCredentialsRequest{}
		for _, name := range names {
			req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
		}
		ask(s, label, req)
	}
	a, b, c := s.name("a"), s.name("ö=,"), s.name("c")
	alter("nothing", nil)
	alter("new users", []set{of(a, 1, 4096), of(b, 2, 16384)})
	alter("a second mechanism", []set{of(a, 2, 8192)})
	alter("bad iterations", []set{of(c, 1, oneOf[int32](s, -1, 0, 4095, 16385))})
	alter("an unknown mechanism", []set{of(c, oneOf[int8](s, 0, 3), 4096)})
	alter("an empty name", []set{of("", 1, 4096)})
	alter("an empty name", nil, remove{Mechanism: 1})
	alter("a mechanism twice", []set{of(c, 1, 4096), of(c, 1, 4096)})
	alter("a missing password", nil, remove{Name: c, Mechanism: 1})
	s.settle()
	describe("known and unknown users", a, b, c)
	describe("a user twice", a, a)
	describe("all users")
	alter("a removal", nil, remove{Name: b, Mechanism: 2})
	s.settle()
	describe("after a removal", b)
	alter("two mechanisms at once", []set{of(c, 1, 4096), of(c, 2, 4096)})
}

func quotaOf(user *string, key string, value float64) kmsg.AlterClientQuotasRequestEntry {
	return kmsg.AlterClientQuotasRequestEntry{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: user}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value}},
	}
}

func quotasOf(user string) *kmsg.DescribeClientQuotasRequest {
	return &kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", Match: &user}}}
}

func quotas(s *session) {
	type entry = kmsg.AlterClientQuotasRequestEntry
	type component = kmsg.DescribeClientQuotasRequestComponent
	const produce, fetch = "producer_byte_rate", "consumer_byte_rate"
	a, b := s.name("a"), s.name("ö b")
	alter := func(label string, dryRun bool, entries ...entry) {
		ask(s, label, &kmsg.AlterClientQuotasRequest{Entries: entries, ValidateOnly: dryRun})
	}
	describe := func(label string, components ...component) {
		ask(s, label, &kmsg.DescribeClientQuotasRequest{Components: components, Strict: s.coin()})
	}
	alter("rates", false, quotaOf(&a, produce, 1<<20), quotaOf(&b, fetch, 1<<40))
	alter("a dry run", true, quotaOf(&a, fetch, 1<<20), quotaOf(nil, fetch, 1<<20))
	alter("a bad rate", true, quotaOf(&a, produce, oneOf(s, 0.0, -1)))
	alter("a fraction", true, quotaOf(&a, produce, 10000.5))
	alter("an unknown key", true, quotaOf(&a, "nope", 1))
	alter("an empty name", true, quotaOf(new(""), produce, 1<<20))
	alter("no entity", true, entry{})
	alter("a user twice", true, quotaOf(&a, produce, 1<<20), quotaOf(&a, fetch, 1<<20))
	twice := quotaOf(&a, produce, 1<<20)
	twice.Ops = append(twice.Ops, twice.Ops[0])
	alter("a key twice", true, twice)
	client := quotaOf(&a, produce, 1<<20)
	client.Entity[0].Type = "client-id"
	alter("other kinds of quota", true, client, quotaOf(&a, "request_percentage", 50))
	s.settle()
	ask(s, "a user", quotasOf(a))
	ask(s, "an unknown user", quotasOf(s.name("nope")))
	describe("all quotas")
	describe("all users", component{EntityType: "user", MatchType: kmsg.QuotasMatchTypeAny})
	describe("the default", component{EntityType: "user", MatchType: kmsg.QuotasMatchTypeDefault})
	describe("a user and a client id", component{EntityType: "user", Match: &a}, component{EntityType: "client-id", MatchType: kmsg.QuotasMatchTypeAny})
	describe("an unknown type", component{EntityType: "nope", Match: &a})
	describe("a type twice", component{EntityType: "user", Match: &a}, component{EntityType: "user", Match: &b})
	describe("a match without a name", component{EntityType: "user"})
	removal := quotaOf(&a, produce, 0)
	removal.Ops[0].Remove = true
	alter("a removal", false, removal)
	s.settle()
	ask(s, "after a removal", quotasOf(a))
}

func plainLogin(user, password string) *kmsg.SASLAuthenticateRequest {
	return &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + user + "\x00" + password)}
}

func logins(s *session) {
	ask(s, "a listener without SASL", &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
	ask(s, "a listener without SASL", plainLogin(plainUser, password))
	for _, mechanism := range []string{"GSSAPI", "plain", "SCRAM-SHA-256"} {
		s.conn = s.dial(s.saslAddr)
		ask(s, "mechanisms", &kmsg.SASLHandshakeRequest{Mechanism: mechanism})
	}
	s.since(kmsg.SASLHandshake, 1)
	s.conn = s.dial(s.saslAddr)
	ask(s, "before a login", metadataOf())
	for _, login := range []*kmsg.SASLAuthenticateRequest{plainLogin(plainUser, "wrong"), plainLogin("nope", password), {}, plainLogin(plainUser, password)} {
		s.conn = s.dial(s.saslAddr)
		ask(s, "a login", &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		ask(s, "a login", login)
	}
	ask(s, "after a login", &kmsg.DescribeClusterRequest{EndpointType: 1, IncludeClusterAuthorizedOperations: true})
}

// denied sends requests as a user without rights.
func denied(s *session) {
	t, group, m := oneOf(s, s.create("t", 1), s.missing()), s.name("g"), member{id: "m"}
	p := producer{name: s.name("x")}
	s.logIn()
	s.since(kmsg.WriteTxnMarkers, 1)
	const label = "denied"
	ask(s, label, metadataOf(t.name))
	ask(s, label, coordinators(int8(s.IntN(2)), group))
	ask(s, label, produceTo(t, 0, s.batch(plain, 1)))
	ask(s, label, fetchFrom(t, 0, 0))
	ask(s, label, listing(t, 0, -1))
	ask(s, label, epochEnd(t, 0, -1, 0))
	ask(s, label, recordDeletion(t, 0, 0))
	ask(s, label, producersOf(t, 0))
	ask(s, label, creation(newTopic(t.name, 1)))
	ask(s, label, deletion(t.name))
	ask(s, label, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{extension(t.name, 2)}, TimeoutMillis: timeout})
	ask(s, label, &kmsg.DescribeLogDirsRequest{})
	ask(s, label, configsOf(topicConfig, t.name))
	ask(s, label, replacement(topicConfig, t.name, "retention.ms=1"))
	ask(s, label, change(topicConfig, t.name, kmsg.IncrementalAlterConfigOpDelete, "retention.ms"))
	ask(s, label, change(oneOf(s, brokerConfig, groupConfig), "1", kmsg.IncrementalAlterConfigOpDelete, "nope"))
	ask(s, label, configsOf(oneOf(s, brokerConfig, groupConfig), "1"))
	ask(s, label, resourcesOf(topicConfig))
	ask(s, label, pageOf(10, nil, t.name))
	ask(s, label, pageOf(10, nil))
	ask(s, label, election(0, t, 0))
	ask(s, label, s.reassignment(t, 0, []int32{1}))
	ask(s, label, reassignmentsOf(t, 0))
	ask(s, label, move(s.dir, t, 0))
	ask(s, label, quorumOf("__cluster_metadata", 0))
	ask(s, label, featureUpdate("group.version", 1, upgrade))
	ask(s, label, joinOf(group, m, t))
	ask(s, label, syncOf(group, m))
	ask(s, label, heartbeatOf(group, m))
	ask(s, label, leaveOf(group, m))
	ask(s, label, consumerJoin(group, "m", t))
	ask(s, label, shareBeat(group, "m", 0, t.name))
	ask(s, label, (&sharer{s, group, "m", t, 0}).fetch(1, false))
	ask(s, label, (&sharer{s, group, "m", t, 1}).ack(acked(0, 0, accept)))
	s.describeShare(label, group)
	ask(s, label, startsOf(group, startsIn(t, 0)))
	ask(s, label, startChange(group, t, 0, 0))
	ask(s, label, startDeletion(group, t))
	ask(s, label, commitOf(group, nobody, t, 0, 0))
	ask(s, label, offsetsIn(group, t, 0))
	ask(s, label, offsetDeletion(group, t, 0))
	ask(s, label, &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	s.describe(label, group)
	ask(s, label, kmsg.NewPtrInitProducerIDRequest())
	ask(s, label, initOf(p.name, timeout))
	s.intrude(label, p, t)
	ask(s, label, p.describe())
	ask(s, label, kmsg.NewPtrListTransactionsRequest())
	ask(s, label, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: 1 << 40, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.name, Partitions: []int32{0}}}}}})
	ask(s, label, aclsLike(s.aclFilter()))
	ask(s, label, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{s.acl()}})
	ask(s, label, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{s.aclFilter()}})
	ask(s, label, &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: group}}})
	ask(s, label, &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: group, Mechanism: 1}}})
	ask(s, label, quotasOf(group))
	ask(s, label, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{quotaOf(&group, "producer_byte_rate", 1<<20)}})
}
