#include "peer/tests/support.h"

#include <arpa/inet.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <thread>

#include "base/invariant.h"

namespace queen::peer::test {

namespace {

sockaddr_in socket_address(const char* ip, std::uint16_t port) {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  ::inet_pton(AF_INET, ip, &address.sin_addr);
  return address;
}

void bind_any_port(const Descriptor& socket, const char* ip) {
  const sockaddr_in address = socket_address(ip, 0);
  EXPECT_EQ(::bind(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
}

struct Credentials {
  std::shared_ptr<EVP_PKEY> key{EVP_EC_gen("P-256"), EVP_PKEY_free};
  std::shared_ptr<X509> certificate{X509_new(), X509_free};
};

// Without an issuer, the certificate is that of a CA.
Credentials make_credentials(const std::string& name, const Credentials* issuer,
                             std::chrono::seconds validity) {
  Credentials made;
  X509* certificate = made.certificate.get();
  X509_set_version(certificate, X509_VERSION_3);
  ASN1_INTEGER_set(X509_get_serialNumber(certificate), 1);
  X509_gmtime_adj(X509_getm_notBefore(certificate), -86'400);
  X509_gmtime_adj(X509_getm_notAfter(certificate), validity.count());
  X509_set_pubkey(certificate, made.key.get());
  X509_NAME_add_entry_by_txt(X509_get_subject_name(certificate), "CN", MBSTRING_ASC,
                             reinterpret_cast<const unsigned char*>(name.c_str()), -1, -1, 0);
  if (issuer == nullptr) {
    X509_EXTENSION* is_ca = X509V3_EXT_conf_nid(nullptr, nullptr, NID_basic_constraints, "critical,CA:TRUE");
    X509_add_ext(certificate, is_ca, -1);
    X509_EXTENSION_free(is_ca);
    issuer = &made;
  }
  X509_set_issuer_name(certificate, X509_get_subject_name(issuer->certificate.get()));
  EXPECT_GT(X509_sign(certificate, issuer->key.get(), EVP_sha256()), 0);
  return made;
}

// Writes `<stem>.crt` and `<stem>.key`.
void write_credentials(const Credentials& credentials, const std::string& stem) {
  const std::shared_ptr<BIO> certificate(BIO_new_file((stem + ".crt").c_str(), "w"), BIO_free);
  EXPECT_EQ(PEM_write_bio_X509(certificate.get(), credentials.certificate.get()), 1);
  const std::shared_ptr<BIO> key(BIO_new_file((stem + ".key").c_str(), "w"), BIO_free);
  EXPECT_EQ(PEM_write_bio_PrivateKey(key.get(), credentials.key.get(), nullptr, nullptr, 0, nullptr, nullptr),
            1);
}

}  // namespace

bool eventually(const std::function<bool()>& condition) {
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  return true;
}

Bytes encoded(detail::Frame frame) {
  detail::FrameWriter writer;
  writer.add(std::move(frame));
  Bytes bytes;
  writer.fill(bytes, Bytes::npos);
  return bytes;
}

void RecordedLog::write(LogLevel level, std::string_view, std::string_view event,
                        std::span<const LogField> fields) {
  std::string line = (level == LogLevel::warn ? "WARN " : "") + std::string(event);
  for (const LogField& field : fields) line += " " + field.key + "=" + field.text;
  const std::lock_guard lock(mutex_);
  lines_.push_back(std::move(line));
}

std::size_t RecordedLog::count(std::string_view text) const {
  const std::lock_guard lock(mutex_);
  return std::ranges::count_if(lines_,
                               [&](const auto& line) { return line.find(text) != std::string::npos; });
}

bool RecordedLog::wait_for(std::string_view text) const {
  if (eventually([&] { return count(text) > 0; })) return true;
  const std::lock_guard lock(mutex_);
  ADD_FAILURE() << "the log has only " << testing::PrintToString(lines_);
  return false;
}

Descriptor::~Descriptor() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

ReservedPort::ReservedPort() : socket_(::socket(AF_INET, SOCK_STREAM, 0)) {
  const int on = 1;
  ::setsockopt(socket_.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  bind_any_port(socket_, "127.0.0.1");
  sockaddr_in address{};
  socklen_t size = sizeof address;
  ::getsockname(socket_.get(), reinterpret_cast<sockaddr*>(&address), &size);
  number_ = ntohs(address.sin_port);
}

void ReservedPort::listen_silently() const {
  EXPECT_EQ(::listen(socket_.get(), 128), 0);
}

std::optional<Descriptor> ReservedPort::accept(std::chrono::milliseconds timeout) const {
  pollfd readable{.fd = socket_.get(), .events = POLLIN, .revents = 0};
  if (::poll(&readable, 1, static_cast<int>(timeout.count())) != 1) return std::nullopt;
  return Descriptor(::accept(socket_.get(), nullptr, nullptr));
}

TestNode::TestNode(std::uint64_t node) {
  settings.self = NodeId{node};
  settings.listen = port.address();
  settings.token = kToken;
}

void TestNode::start() {
  stop();
  auto bound = listen_tcp(settings, Logger(log, "peer"));
  INVARIANT(bound.has_value(), "{}", bound.error().what);
  listening = std::move(*bound);
  transport = open(0);
  transport->set_address(id(), port.address());
}

void TestNode::stop() {
  transport.reset();
  listening.reset();
}

std::unique_ptr<Transport> TestNode::open(Lane lane) {
  auto opened = listening->open(lane, Logger(log, "peer"));
  INVARIANT(opened.has_value(), "{}", opened.error().what);
  const auto on_message = [this, lane](NodeId from, Channel channel, Bytes message) -> Status {
    if (auto inspected = inspect(channel, message); !inspected) return inspected;
    const std::lock_guard lock(mutex_);
    received_.push_back({from, channel, std::move(message), lane});
    return {};
  };
  const auto on_unreachable = [this](NodeId, Channel) {
    const std::lock_guard lock(mutex_);
    ++unreachable_count_;
  };
  (*opened)->start({on_message, on_unreachable});
  return std::move(*opened);
}

std::vector<Received> TestNode::received() const {
  const std::lock_guard lock(mutex_);
  return received_;
}

bool TestNode::wait_for_messages(std::size_t count) const {
  return eventually([&] {
    const std::lock_guard lock(mutex_);
    return received_.size() >= count;
  });
}

std::size_t TestNode::unreachable_count() const {
  const std::lock_guard lock(mutex_);
  return unreachable_count_;
}

bool TestNode::wait_for_unreachable(std::size_t count) const {
  return eventually([&] { return unreachable_count() >= count; });
}

void start_pair(TestNode& one, TestNode& two) {
  one.start();
  two.start();
  one.learn_address_of(two);
  two.learn_address_of(one);
}

RawClient::RawClient(const char* source) : socket_(::socket(AF_INET, SOCK_STREAM, 0)) {
  const timeval timeout{.tv_sec = 10, .tv_usec = 0};
  ::setsockopt(socket_.get(), SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  bind_any_port(socket_, source);
}

void RawClient::connect(const TestNode& node) {
  const sockaddr_in address = socket_address("127.0.0.1", node.port.number());
  ASSERT_EQ(::connect(socket_.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
}

void RawClient::authenticate(NodeId from, const TestNode& node, Lane lane) {
  detail::ConnectorHandshake handshake({.node = from, .token = kToken}, {.to = node.id(), .lane = lane},
                                       detail::make_nonce());
  for (std::optional<detail::Frame> next = handshake.hello(); next;) {
    send(*next);
    const auto frame = read_frame();
    ASSERT_TRUE(frame);
    const auto reply = handshake.receive(*frame);
    ASSERT_TRUE(reply) << reply.error().text;
    next = *reply;
  }
}

void RawClient::write(BytesView bytes) const {
  ::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
}

void RawClient::send(detail::Frame frame) {
  stream_.send(std::move(frame));
  Bytes bytes;
  ASSERT_TRUE(stream_.take_output(bytes));
  write(bytes);
}

std::optional<detail::Frame> RawClient::read_frame() {
  std::array<char, 4096> buffer{};
  while (const auto frame = stream_.next()) {
    if (frame->has_value()) return *frame;
    const ssize_t bytes = ::recv(socket_.get(), buffer.data(), buffer.size(), 0);
    if (bytes <= 0 || !stream_.receive({buffer.data(), static_cast<std::size_t>(bytes)})) break;
  }
  return std::nullopt;
}

std::optional<detail::Reason> RawClient::read_refusal() {
  const auto frame = read_frame();
  if (!frame || frame->type != detail::FrameType::refusal) return std::nullopt;
  return detail::decode_refusal(frame->payload).reason;
}

bool RawClient::wait_until_closed() const {
  std::array<char, 4096> buffer{};
  ssize_t bytes = 1;
  while (bytes > 0) bytes = ::recv(socket_.get(), buffer.data(), buffer.size(), 0);
  return bytes == 0 || errno == ECONNRESET;
}

struct TestAuthority::State {
  std::string directory = testing::TempDir() + "queen-peer-XXXXXX";
  Credentials own;
  int issued = 0;
};

TestAuthority::TestAuthority() : state_(std::make_unique<State>()) {
  EXPECT_NE(::mkdtemp(state_->directory.data()), nullptr);
  state_->own = make_credentials(state_->directory.substr(state_->directory.size() - 6), nullptr,
                                 std::chrono::hours(1));
  write_credentials(state_->own, state_->directory + "/ca");
}

TestAuthority::~TestAuthority() {
  std::error_code ignored;
  std::filesystem::remove_all(state_->directory, ignored);
}

TlsFiles TestAuthority::issue(std::chrono::seconds validity) {
  const std::string name = "node" + std::to_string(++state_->issued);
  const std::string stem = state_->directory + "/" + name;
  write_credentials(make_credentials(name, &state_->own, validity), stem);
  return {stem + ".crt", stem + ".key", state_->directory + "/ca.crt"};
}

}  // namespace queen::peer::test
