#include <gtest/gtest.h>

#include "broker/health.h"
#include "broker/quota/tenant_footprint.h"
#include "query/state/topic_reads.h"
#include "support/kafka_node.h"

namespace queen::kafka {
namespace {

class KafkaSession : public ::testing::Test {
 protected:
  FetchRequest fetch_from(std::int64_t offset, std::int32_t wait_ms = 0, std::int32_t bytes_min = 1) const {
    return {.max_wait_ms = wait_ms,
            .min_bytes = bytes_min,
            .topics = {{"", topic_, {{.fetch_offset = offset, .partition_max_bytes = 1000}}}}};
  }
  fetch_response::PartitionData fetch(const FetchRequest& request) {
    return node_.call(request).responses.at(0).partitions.at(0);
  }

  TestNode node_;
  const Uuid topic_ = node_.create_topic("t", 2);
  const Bytes batch_ = batch_of({{"1"}, {"2"}});
  const ProduceRequest produce_ = produce_request_for("t", batch_);
  TestConnection& client_ = node_.connect();
};

TEST_F(KafkaSession, PipelinedProducesShareEntriesAndKeepTheirOrder) {
  const std::uint64_t before = node_.broker().admin().health().applied;
  for (int i = 0; i < 10; ++i) client_.request(produce_);
  client_.request(fetch_from(0));
  node_.run_for(kSecondUs);
  ASSERT_EQ(client_.responses.size(), 11U);
  for (unsigned i = 0; i < 10; ++i)
    EXPECT_EQ(
        read_response<ProduceRequest>(client_.responses[i])->responses[0].partition_responses[0].base_offset,
        2 * i);
  EXPECT_EQ(read_response<FetchRequest>(client_.responses[10])->responses[0].partitions[0].high_watermark,
            20);
  EXPECT_LT(node_.broker().admin().health().applied - before, 10U);
}

TEST_F(KafkaSession, ProduceWithoutAcksOutlivesItsConnection) {
  ProduceRequest request = produce_;
  request.acks = 0;
  client_.request(fetch_from(0, 30'000));
  client_.request(request);
  client_.session->disconnect();
  node_.run_for(kSecondUs);
  EXPECT_EQ(fetch(fetch_from(0)).high_watermark, 2);
}

TEST_F(KafkaSession, ProduceWithoutAcksClosesTheConnectionAfterAnError) {
  ProduceRequest request = produce_request_for("missing", batch_);
  request.acks = 0;
  client_.request(request);
  node_.run_for(kSecondUs);
  EXPECT_TRUE(client_.closed);
}

// The topic `t` has a maxSize and is full.
class KafkaFullTopic : public KafkaSession {
 protected:
  KafkaFullTopic() {
    set_max_size("2");
    node_.call(produce_);
    waiting_.timeout_ms = 5000;
  }

  void set_max_size(const char* size) {
    constexpr std::int8_t kTopicResource = 2;
    const AlterConfigsRequest request{{{kTopicResource, "t", {{"queen.max.size", size}}}}};
    EXPECT_EQ(node_.call(request).responses.at(0).error_code, Code::none);
  }
  produce_response::PartitionProduceResponse result(std::size_t response, std::size_t topic = 0) const {
    const auto read = read_response<ProduceRequest>(client_.responses.at(response)).value();
    return read.responses.at(topic).partition_responses.at(0);
  }

  ProduceRequest waiting_ = produce_;
};

TEST_F(KafkaFullTopic, BatchesWaitForRoomInTheirOrder) {
  for (int i = 0; i < 2; ++i) client_.request(waiting_);
  node_.run_for(kSecondUs);
  EXPECT_TRUE(client_.responses.empty());
  EXPECT_TRUE(client_.session->holds_back());

  set_max_size("100");
  node_.run_for(100 * kMsUs);
  EXPECT_EQ(result(0).base_offset, 2);
  EXPECT_EQ(result(1).base_offset, 4);
  EXPECT_FALSE(client_.session->holds_back());
}

TEST_F(KafkaFullTopic, ABatchIsRefusedAtItsTimeoutAndTheOthersOfItsRequestAreStoredOnce) {
  node_.create_topic("other", 1);
  waiting_.topic_data.push_back({"other", {{0, batch_}}});
  waiting_.topic_data.push_back({"t", {{1, batch_}}});
  client_.request(waiting_);
  node_.run_for(kSecondUs);
  set_max_size("3");  // for one more batch
  node_.run_for(3 * kSecondUs);
  EXPECT_TRUE(client_.responses.empty());

  node_.run_for(2 * kSecondUs);
  EXPECT_EQ(result(0, 0).base_offset, 2);
  EXPECT_EQ(result(0, 1).base_offset, 0);
  EXPECT_EQ(result(0, 2).error_code, Code::not_enough_replicas);
  EXPECT_EQ(node_.call(produce_request_for("other", batch_)).responses[0].partition_responses[0].base_offset,
            2);
}

TEST_F(KafkaFullTopic, NoBatchWaitsLongerThanFifteenMinutes) {
  waiting_.timeout_ms = INT32_MAX;
  client_.request(waiting_);
  node_.run_for(15 * kMinuteUs + kSecondUs);
  ASSERT_EQ(client_.responses.size(), 1U);
  EXPECT_EQ(result(0).error_code, Code::not_enough_replicas);
}

TEST_F(KafkaFullTopic, NothingOvertakesABatchWhoseConnectionCloses) {
  for (int i = 0; i < 2; ++i) client_.request(waiting_);
  node_.run_for(kSecondUs);
  client_.session->disconnect();
  set_max_size("100");
  node_.run_for(kSecondUs);
  EXPECT_EQ(fetch(fetch_from(0)).high_watermark, 2);
}

TEST_F(KafkaFullTopic, AnIdempotentBatchIsRefusedAtOnce) {
  const auto producer = node_.call(InitProducerIdRequest{std::nullopt});
  const Bytes batch = batch_of({{"1"}}, {producer.producer_id, producer.producer_epoch, 0});
  waiting_.topic_data = {{"t", {{0, batch}}}};
  client_.request(waiting_);
  node_.run_for(kSecondUs);
  EXPECT_EQ(result(0).error_code, Code::not_enough_replicas);
}

TEST_F(KafkaSession, AClientThatDoesNotReadHoldsOneResponse) {
  client_.reads = false;
  for (int i = 0; i < 3; ++i) client_.request(fetch_from(0));
  node_.run_for(kSecondUs);
  EXPECT_EQ(client_.responses.size(), 1U);
}

TEST_F(KafkaSession, ARequestWithoutMemoryGetsARetriableErrorAndStoresNothing) {
  const Bytes many = batch_of(std::vector<MessageContent>(1000));
  client_.session->receive(
      {request_frame(produce_request_for("t", many)), [](std::uint64_t) { return false; }});
  node_.run_for(kSecondUs);
  EXPECT_EQ(
      read_response<ProduceRequest>(client_.responses.at(0))->responses[0].partition_responses[0].error_code,
      Code::request_timed_out);
  EXPECT_EQ(fetch(fetch_from(0)).high_watermark, 0);
}

TEST_F(KafkaSession, DescribeConfigsSaysWhichConfigsHaveNoEffect) {
  DescribeConfigsRequest request{.include_documentation = true};
  request.resources.push_back({2, "t", std::vector<std::string>{"preallocate", "retention.ms"}});
  const auto response = node_.call(request);
  const auto& configs = response.results.at(0).configs;
  EXPECT_NE(configs.at(0).documentation.value().find("no effect"), std::string::npos);
  EXPECT_EQ(configs.at(1).documentation, std::nullopt);
  EXPECT_EQ(configs.at(1).config_type, 5);
}

TEST_F(KafkaSession, AResponseThatCanNeverFitIsRejectedWithTheLimit) {
  const DescribeConfigsRequest request{{1000, {2, "t"}}};
  std::uint64_t reserved = 0;
  const auto reserve = [&](std::uint64_t bytes) { return reserved += bytes, true; };
  client_.session->receive({request_frame(request), reserve, 1'000'000});
  node_.run_for(kSecondUs);
  const auto response = read_response<DescribeConfigsRequest>(client_.responses.at(0)).value();
  EXPECT_LE(reserved, 1'000'000U);
  ASSERT_EQ(response.results.size(), 1000U);
  EXPECT_EQ(response.results[999].error_code, Code::invalid_request);
  EXPECT_NE(response.results[0].error_message.value().find("1000000 bytes"), std::string::npos);
  EXPECT_FALSE(node_.call(request).results.at(999).configs.empty());
}

// Whatever the limit, the client hears of exactly the topics that exist, or the request has had no effect.
TEST_F(KafkaSession, NoLimitOfMemoryHidesAWrite) {
  std::set<std::string> outcomes;
  for (std::uint64_t limit = 0; limit < 2'000'000; limit += 1000 + limit / 4) {
    CreateTopicsRequest request;
    for (int i = 0; i < 100; ++i)
      request.topics.push_back(
          {fmt::format("{:0100}-{}", limit, i), 1, static_cast<std::int16_t>(i < 90 ? -1 : 9)});
    TestConnection& client = node_.connect();
    client.session->receive({request_frame(request), [](std::uint64_t) { return true; }, limit});
    node_.run_for(5 * kSecondUs);
    const bool created =
        !client.closed &&
        read_response<CreateTopicsRequest>(client.responses.at(0))->topics.at(0).error_code == Code::none;
    const query::TopicReads topics(node_.broker().queries().state(), kDefaultTenant);
    EXPECT_EQ(topics.find(request.topics[0].name).has_value(), created) << limit;
    outcomes.insert(client.closed ? "closed" : created ? "created" : "rejected");
  }
  EXPECT_EQ(outcomes.size(), 3U);
}

TEST_F(KafkaSession, ATopicThatARequestNamesTwiceIsNotChanged) {
  for (const auto& result :
       node_.call(CreateTopicsRequest{{{"a", 1, -1}, {"b", 1, -1}, {"a", 2, -1}}}).topics)
    EXPECT_EQ(result.error_code, result.name == "a" ? Code::invalid_request : Code::none);
  EXPECT_EQ(node_.call(DeleteTopicsRequest{{{"t"}, {std::nullopt, topic_}}}).responses.at(0).error_code,
            Code::invalid_request);
  EXPECT_EQ(fetch(fetch_from(0)).error_code, Code::none);
}

TEST_F(KafkaSession, ALargeProduceKeepsItsPlaceAmongSmallOnes) {
  const Bytes many = batch_of(std::vector<MessageContent>(20'000));
  for (const ProduceRequest& request : {produce_, produce_request_for("t", many), produce_})
    client_.request(request);
  node_.run_for(kSecondUs);
  std::vector<std::int64_t> offsets;
  for (const Bytes& frame : client_.responses)
    offsets.push_back(read_response<ProduceRequest>(frame)->responses[0].partition_responses[0].base_offset);
  EXPECT_EQ(offsets, (std::vector<std::int64_t>{0, 2, 20'002}));
}

TEST_F(KafkaSession, FetchWaitsForItsMinimum) {
  client_.request(fetch_from(0, 30'000, static_cast<std::int32_t>(batch_.size()) + 1));
  for (const std::int32_t partition : {1, 0, 0}) {
    EXPECT_TRUE(client_.responses.empty());
    node_.call(produce_request_for("t", batch_, partition));
    node_.run_for(kSecondUs);
  }
  EXPECT_EQ(read_response<FetchRequest>(client_.responses.at(0))->responses[0].partitions[0].records.size(),
            2 * batch_.size());
}

TEST_F(KafkaSession, FetchDoesNotWaitWithRecordsWhileMemoryIsShort) {
  node_.call(produce_);
  const auto charge = node_.responses->charge(node_.responses->bytes_max() / 3);
  client_.request(fetch_from(0, 30'000, INT32_MAX));
  node_.run_for(kSecondUs);
  EXPECT_EQ(client_.responses.size(), 1U);
}

TEST_F(KafkaSession, OnlyAnAppendToItsPartitionEndsAWait) {
  int wakes = 0;
  const query::FetchEntry entry{"t", "0"};
  node_.broker().queries().on_partition_append(std::string(kDefaultTenant), {&entry, 1}, [&] { ++wakes; });
  node_.call(produce_request_for("t", batch_, 1));
  EXPECT_EQ(wakes, 0);
  for (int i = 0; i < 2; ++i) node_.call(produce_);
  EXPECT_EQ(wakes, 1);
}

TEST_F(KafkaSession, AWaitingFetchGetsNoRecordOfARecreatedTopic) {
  client_.request(fetch_from(0, 2000));
  node_.run_for(100 * kMsUs);
  node_.call(DeleteTopicsRequest{{{"t"}}});
  ASSERT_NE(node_.create_topic("t", 1), topic_);
  node_.call(produce_);
  node_.run_for(3 * kSecondUs);
  EXPECT_EQ(read_response<FetchRequest>(client_.responses.at(0))->responses[0].partitions[0].records, "");
}

TEST_F(KafkaSession, ABatchThatOnlyItsRequestHasNoRoomForCanBeRetried) {
  const Bytes many = batch_of(std::vector<MessageContent>(90'000));
  node_.create_topic("wide", 3);
  const auto response =
      node_.call(ProduceRequest{.acks = -1, .topic_data = {{"wide", {{0, many}, {1, many}, {2, many}}}}});
  EXPECT_EQ(response.responses[0].partition_responses[1].error_code, Code::none);
  EXPECT_EQ(response.responses[0].partition_responses[2].error_code, Code::request_timed_out);
}

TEST_F(KafkaSession, TheBatchesAfterTheTenThousandthCanBeRetried) {
  ProduceRequest request = produce_;
  request.topic_data[0].partition_data.resize(10'001, {0, batch_});
  const auto results = node_.call(request).responses.at(0).partition_responses;
  EXPECT_EQ(results.at(9'999).base_offset, 19'998);
  EXPECT_EQ(results.at(10'000).error_code, Code::request_timed_out);
}

TEST_F(KafkaSession, DrainingEndsAFetchAndThenCloses) {
  client_.request(fetch_from(0, 30'000));
  node_.run_for(kSecondUs);
  client_.session->drain();
  node_.run_for(kSecondUs);
  EXPECT_EQ(client_.responses.size(), 1U);
  EXPECT_TRUE(client_.closed);
}

TEST_F(KafkaSession, OnlyTheFirstRecordExceedsTheLimitsOfAFetch) {
  const Bytes large(2000, '1'), small(400, '1');
  node_.call(produce_request_for("t", batch_of({{large}, {small}, {small}, {small}})));
  EXPECT_EQ(read_batch(fetch(fetch_from(0)).records).value().count, 1);
  FetchRequest request = fetch_from(1);
  EXPECT_EQ(read_batch(fetch(request).records).value().count, 2);
  request.max_bytes = 0;
  EXPECT_EQ(read_batch(fetch(request).records).value().count, 1);
}

TEST_F(KafkaSession, FetchReportsWhatIsWrongWithAPartition) {
  EXPECT_EQ(fetch(fetch_from(1, 30'000)).error_code, Code::offset_out_of_range);
  EXPECT_EQ(fetch(fetch_from(-1)).error_code, Code::offset_out_of_range);
  FetchRequest request = fetch_from(0);
  request.topics[0].topic_id = node_.create_topic("k", 1, "key");
  EXPECT_EQ(fetch(request).error_code, Code::invalid_topic_exception);
  request.topics[0].partitions[0].current_leader_epoch = 5;
  EXPECT_EQ(fetch(request).error_code, Code::unknown_leader_epoch);
  request.topics[0].partitions[0].partition = 1;
  EXPECT_EQ(fetch(request).error_code, Code::unknown_topic_or_partition);
  request.topics[0].topic_id.bytes[0] ^= 1;
  EXPECT_EQ(fetch(request).error_code, Code::unknown_topic_id);
}

TEST_F(KafkaSession, ARequestReadsEachPartitionOnce) {
  node_.call(produce_);
  FetchRequest request = fetch_from(0);
  request.topics.push_back(request.topics[0]);
  EXPECT_EQ(node_.call(request).responses.at(1).partitions.at(0).error_code, Code::invalid_request);
  const auto listed =
      node_.call(ListOffsetsRequest{.topics = {{"t", {{.timestamp = -3}, {.timestamp = -3}}}}});
  EXPECT_EQ(listed.topics.at(0).partitions.at(0).offset, 0);  // the first of two with the same time
  EXPECT_EQ(listed.topics.at(0).partitions.at(1).error_code, Code::invalid_request);
}

TEST_F(KafkaSession, NothingIsReadForAConnectionThatCloses) {
  node_.call(produce_);
  client_.request(fetch_from(0));
  client_.session->drain();
  node_.run_for(kSecondUs);
  EXPECT_EQ(read_response<FetchRequest>(client_.responses.at(0))->responses[0].partitions[0].error_code,
            Code::not_leader_or_follower);
}

TEST_F(KafkaSession, TheKeysOfAnOpenTransactionCountAsPartitionsOfTheTenant) {
  node_.create_topic("k", 1, "key");
  const auto producer = node_.call(InitProducerIdRequest{"tx", 60'000});
  node_.call(AddPartitionsToTxnRequest{"tx", producer.producer_id, producer.producer_epoch, {{"k", {0}}}});
  const Bytes batch = batch_of({{.key = "ada"}}, {producer.producer_id, producer.producer_epoch, 0, true});
  ProduceRequest request = produce_request_for("k", batch);
  request.transactional_id = "tx";
  node_.call(request);
  const auto footprint = broker::measure_footprint(
      node_.broker().queries().state(), std::string(kDefaultTenant), broker::NameDetail::partitions);
  EXPECT_TRUE(footprint.names.at("k").contains("ada"));
}

TEST_F(KafkaSession, AProducerIsDisconnectedIfItAddsOffsetsAndDoesNotSendThem) {
  const auto producer = node_.call(InitProducerIdRequest{"tx", 60'000});
  const AddOffsetsToTxnRequest add{"tx", producer.producer_id, producer.producer_epoch, "g"};
  ASSERT_EQ(node_.call(add, &client_).error_code, Code::none);
  node_.call(TxnOffsetCommitRequest{"tx", "g", producer.producer_id, producer.producer_epoch});
  node_.run_for(2 * kSecondUs);
  ASSERT_FALSE(client_.closed);

  ASSERT_EQ(node_.call(add, &client_).error_code, Code::none);
  node_.call(TxnOffsetCommitRequest{"other", "g", producer.producer_id + 1, 0});
  node_.run_for(2 * kSecondUs);
  EXPECT_TRUE(client_.closed);
  EXPECT_EQ(node_.call(EndTxnRequest{"tx", producer.producer_id, producer.producer_epoch, true}).error_code,
            Code::none);
}

TEST_F(KafkaSession, ANewerApiVersionsGetsTheLayoutOfVersionZero) {
  client_.session->receive({request_frame(ApiVersionsRequest(), 0, 99)});
  node_.run_for(kSecondUs);
  const auto response = read_response<ApiVersionsRequest>(client_.responses.at(0), 0).value();
  EXPECT_EQ(response.error_code, Code::unsupported_version);
  EXPECT_FALSE(response.api_keys.empty());
}

// A credential is the name of its tenant.
Task<RequestResult<request::Admission>> admit_tenant(std::string credential, auth::Permission) {
  if (!Uuid::parse(credential)) co_return RequestError{ErrorCode::unauthorized, "unknown"};
  const auto principal = std::make_shared<http::Principal>();
  principal->tenant = credential;
  co_return request::Admission{principal, "token:"};
}

Task<RequestResult<request::Admission>> throttle() {
  co_return RequestError{ErrorCode::rate_limited, "too many requests"};
}

TEST_F(KafkaSession, ANodeWithoutTheReplicaRelaysOrAnswersAsAFollower) {
  node_.add_service(broker::TenantGroups(2, 3));
  EXPECT_EQ(node_.call(MetadataRequest{.topics = std::nullopt}).topics.at(1).topic_id, topic_);
  EXPECT_EQ(node_.call(produce_).responses[0].partition_responses[0].error_code,
            Code::not_leader_or_follower);
  EXPECT_EQ(node_.call(HeartbeatRequest{.group_id = "g"}).error_code, Code::not_coordinator);
  EXPECT_EQ(node_.call(ShareFetchRequest{.group_id = "g"}).error_code, Code::not_leader_or_follower);
  node_.relay.reachable = false;
  TestConnection& client = node_.connect();
  client.request(MetadataRequest());
  node_.run_for(kSecondUs);
  EXPECT_TRUE(client.closed);
}

TEST_F(KafkaSession, AReleaseEndsTheWaitsAndKeepsTheConnections) {
  node_.add_service(broker::TenantGroups(2, 3));
  broker::Attachment& replica = node_.attach(1);
  TestConnection &fetching = node_.connect(), &joining = node_.connect();
  fetching.request(fetch_from(0, 30'000));
  joining.request(JoinGroupRequest{.group_id = "g",
                                   .session_timeout_ms = 30'000,
                                   .rebalance_timeout_ms = 30'000,
                                   .group_instance_id = "a",
                                   .protocol_type = "consumer",
                                   .protocols = {{"range"}}});
  node_.run_for(10 * kMsUs);
  bool released = false;
  node_.broker().drain();
  replica.release([&] { released = true; });
  EXPECT_FALSE(released);
  node_.run_for(300 * kMsUs);
  EXPECT_TRUE(released);
  EXPECT_EQ(read_response<JoinGroupRequest>(joining.responses.at(0))->error_code, Code::not_coordinator);
  EXPECT_EQ(node_.call(MetadataRequest{.topics = std::nullopt}, &fetching).topics.at(1).topic_id, topic_);
}

TEST(KafkaLogin, ARelayedRequestIsAdmittedOnceAndForItsTenant) {
  const std::string tenant = "11111111-1111-4111-8111-111111111111";
  int admissions = 0;
  bool revoked = false;
  TestNode node([&](std::string credential, auth::Permission permission) {
    ++admissions;
    return admit_tenant(revoked ? "" : std::move(credential), permission);
  });
  const Service& front = node.add_service(broker::TenantGroups(2, 3));
  TestConnection& client = node.connect();
  node.call(SaslHandshakeRequest{"PLAIN"}, &client);
  const Bytes login = Bytes("\0u\0", 3) + tenant;
  node.call(SaslAuthenticateRequest{login}, &client);
  admissions = 0;
  node.call(CreateTopicsRequest{{{"t", 1, -1}}}, &client);
  EXPECT_EQ(admissions, 1);
  EXPECT_TRUE(query::TopicReads(node.broker().queries().state(), tenant).find("t"));
  EXPECT_EQ(front.metrics_text().find("CreateTopics"), std::string::npos);
  revoked = true;
  client.request(CreateTopicsRequest());
  node.run_for(kSecondUs);
  EXPECT_TRUE(client.closed);
}

TEST(KafkaLogin, NoOtherApiWorksBeforeIt) {
  TestNode node(admit_tenant);
  const ApiVersionsResponse versions = node.call(ApiVersionsRequest());
  std::set<std::int16_t> open;
  for (const auto& api : versions.api_keys) {
    Bytes frame;
    for (const std::int16_t number : {api.api_key, api.max_version})
      append_be(frame, static_cast<std::uint16_t>(number));
    TestConnection& client = node.connect();
    client.session->receive({frame + Bytes(100, '\0')});
    node.run_for(100 * kMsUs);
    if (!client.responses.empty() || !client.closed) open.insert(api.api_key);
  }
  EXPECT_EQ(open, (std::set{ApiVersionsRequest::kApi.key, SaslHandshakeRequest::kApi.key,
                            SaslAuthenticateRequest::kApi.key}));
  EXPECT_FALSE(node.connect().session->accepts(1 << 20));
}

TEST(KafkaLogin, AnInitProducerIdThatItDelaysDoesNotFenceItsOwnRetry) {
  bool throttled = false;
  TestNode node([&](std::string credential, auth::Permission permission) {
    return std::exchange(throttled, false) ? throttle() : admit_tenant(std::move(credential), permission);
  });
  TestConnection &first = node.connect(), &second = node.connect();
  for (TestConnection* client : {&first, &second}) {
    node.call(SaslHandshakeRequest{"PLAIN"}, client);
    node.call(SaslAuthenticateRequest{Bytes(2, '\0') + Bytes(kDefaultTenant)}, client);
  }
  const InitProducerIdRequest init{"tx", 60'000};
  throttled = true;
  first.request(init);
  node.run_for(kMsUs);
  first.session->disconnect();
  const auto producer = node.call(init, &second);
  node.run_for(kSecondUs);
  const AddOffsetsToTxnRequest add{"tx", producer.producer_id, producer.producer_epoch, "g"};
  EXPECT_EQ(node.call(add, &second).error_code, Code::none);
}

TEST(KafkaGroupLimits, ARegexIsBoundedAndRememberedForLaterHeartbeats) {
  TestNode node;
  ConsumerGroupHeartbeatRequest join{.group_id = "g", .member_id = "m", .rebalance_timeout_ms = 1000};
  join.topic_partitions.emplace();
  for (const std::string& regex :
       std::vector<std::string>{std::string(1025, 'a'), R"(\PL)", "(?:[ab]*a[ab]{0,30}){30}c"}) {
    join.subscribed_topic_regex = regex;
    EXPECT_EQ(node.call(join).error_code, Code::invalid_regular_expression) << regex;
  }
  join.subscribed_topic_regex = R"(t\d{2})";
  const std::int32_t epoch = node.call(join).member_epoch;
  const Uuid topic = node.create_topic("t12", 1);
  node.run_for(1100 * kMsUs);
  EXPECT_EQ(node.call(ConsumerGroupHeartbeatRequest{"g", "m", epoch})
                .assignment.value()
                .topic_partitions.at(0)
                .topic_id,
            topic);
}

TEST(KafkaGroupLimits, ACommitHasAtMostTenThousandOffsets) {
  TestNode node;
  OffsetCommitRequest request{"g"};
  request.topics.push_back({"t", node.create_topic("t", 1)});
  request.topics[0].partitions.resize(10'001);
  EXPECT_EQ(node.call(request).topics.at(0).partitions.at(0).error_code, Code::invalid_commit_offset_size);
}

TEST(KafkaLogin, HasADeadline) {
  TestNode node(admit_tenant);
  TestConnection &anonymous = node.connect(), &known = node.connect();
  node.run_for(29 * kSecondUs);
  for (TestConnection* client : {&anonymous, &known}) node.call(SaslHandshakeRequest{"PLAIN"}, client);
  node.call(SaslAuthenticateRequest{Bytes(2, '\0') + Bytes(kDefaultTenant)}, &known);
  node.run_for(2 * kSecondUs);
  EXPECT_TRUE(anonymous.closed);
  EXPECT_FALSE(known.closed);
}

TEST(KafkaLogin, CanBeRepeatedButNotForAnotherTenant) {
  TestNode node(admit_tenant);
  TestConnection& client = node.connect();
  const auto log_in = [&](std::string_view tenant) {
    node.call(SaslHandshakeRequest{"PLAIN"}, &client);
    return node.call(SaslAuthenticateRequest{Bytes(2, '\0') + Bytes(tenant)}, &client).error_code;
  };
  for (int i = 0; i < 2; ++i) EXPECT_EQ(log_in(kDefaultTenant), Code::none);
  EXPECT_EQ(log_in("00000000-0000-0000-0000-0000000000aa"), Code::sasl_authentication_failed);
  EXPECT_TRUE(client.closed);
}

}  // namespace
}  // namespace queen::kafka
