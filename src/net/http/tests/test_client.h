// A blocking raw-socket HTTP client and a server fixture.
#pragma once

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <atomic>
#include <charconv>
#include <condition_variable>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "http/server.h"

namespace queen::http::test {

// Returns false if the condition is not true within ten seconds.
inline bool eventually(const std::function<bool()>& condition) {
  for (int i = 0; i < 10'000 && !condition(); ++i) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  return condition();
}

// A one-shot event. wait() returns false after ten seconds.
class Latch {
 public:
  void set() {
    const std::lock_guard lock(mutex_);
    set_ = true;
    changed_.notify_all();
  }
  bool wait() {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, std::chrono::seconds(10), [this] { return set_; });
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool set_ = false;
};

// Passes responders from handlers to the test thread.
class Parked {
 public:
  void put(Responder responder) {
    const std::lock_guard lock(mutex_);
    held_.push_back(std::move(responder));
    changed_.notify_all();
  }
  Responder take() {
    std::unique_lock lock(mutex_);
    const bool arrived = changed_.wait_for(lock, std::chrono::seconds(10), [this] { return !held_.empty(); });
    EXPECT_TRUE(arrived) << "no request was parked";
    Responder responder = arrived ? std::move(held_.front()) : Responder(nullptr);
    if (arrived) held_.erase(held_.begin());
    return responder;
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  std::vector<Responder> held_;
};

struct RequestResult {
  int status = 0;
  std::string head;
  std::string body;
};

class Client {
 public:
  explicit Client(std::uint16_t port, int receive_buffer_bytes = 0) : fd_(::socket(AF_INET, SOCK_STREAM, 0)) {
    if (receive_buffer_bytes > 0) {
      ::setsockopt(fd_, SOL_SOCKET, SO_RCVBUF, &receive_buffer_bytes, sizeof receive_buffer_bytes);
    }
    const timeval limit{10, 0};
    ::setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    connected_ = ::connect(fd_, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
  }
  Client(Client&& other) noexcept
      : fd_(std::exchange(other.fd_, -1)),
        connected_(other.connected_),
        rest_(std::move(other.rest_)),
        tls_(std::move(other.tls_)) {}
  Client& operator=(Client&&) = delete;
  ~Client() { close(); }

  bool connected() const { return connected_; }
  // Performs the handshake without verifying the certificate. The caller must ignore SIGPIPE.
  bool start_tls() {
    const std::shared_ptr<SSL_CTX> context(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
    tls_.reset(SSL_new(context.get()), SSL_free);
    return SSL_set_fd(tls_.get(), fd_) == 1 && SSL_connect(tls_.get()) == 1;
  }
  void close() {
    if (fd_ >= 0) ::close(std::exchange(fd_, -1));
  }
  void finish_sending() { ::shutdown(fd_, SHUT_WR); }
  std::uint16_t local_port() const {
    sockaddr_in address{};
    socklen_t size = sizeof address;
    ::getsockname(fd_, reinterpret_cast<sockaddr*>(&address), &size);
    return ntohs(address.sin_port);
  }
  // False when the peer has closed.
  bool send(std::string_view bytes) {
    while (!bytes.empty()) {
      const ssize_t sent = tls_ ? SSL_write(tls_.get(), bytes.data(), static_cast<int>(bytes.size()))
                                : ::send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
      if (sent <= 0) return false;
      bytes.remove_prefix(static_cast<std::size_t>(sent));
    }
    return true;
  }
  // Reads the next response. The status is 0 if the connection closes or times out first.
  RequestResult receive(bool with_body = true) {
    RequestResult response;
    std::size_t end = std::string::npos;
    while ((end = rest_.find("\r\n\r\n")) == std::string::npos) {
      if (!more()) return {};
    }
    response.head = rest_.substr(0, end + 2);
    rest_.erase(0, end + 4);
    const std::size_t size = with_body ? content_length(response.head) : 0;
    while (rest_.size() < size) {
      if (!more()) return {};
    }
    response.body = rest_.substr(0, size);
    rest_.erase(0, size);
    response.status = std::stoi(response.head.substr(9, 3));
    return response;
  }
  // True when the peer closes without sending anything further.
  bool closed_by_peer() {
    char byte = 0;
    const ssize_t got = read_some(&byte, 1);
    return rest_.empty() && (got == 0 || (got < 0 && errno == ECONNRESET));
  }

 private:
  ssize_t read_some(char* bytes, std::size_t size) {
    return tls_ ? SSL_read(tls_.get(), bytes, static_cast<int>(size)) : ::recv(fd_, bytes, size, 0);
  }
  bool more() {
    char bytes[16384];
    const ssize_t got = read_some(bytes, sizeof bytes);
    if (got <= 0) return false;
    rest_.append(bytes, static_cast<std::size_t>(got));
    return true;
  }
  static std::size_t content_length(const std::string& head) {
    constexpr std::string_view kName = "Content-Length: ";
    const std::size_t at = head.find(kName);
    return at == std::string::npos ? 0 : std::stoul(head.substr(at + kName.size()));
  }

  int fd_;
  bool connected_ = false;
  std::string rest_;
  std::shared_ptr<SSL> tls_;
};

inline std::string post(std::string_view path, std::string_view body) {
  return "POST " + std::string(path) +
         " HTTP/1.1\r\nHost: q\r\nContent-Length: " + std::to_string(body.size()) + "\r\n\r\n" +
         std::string(body);
}
inline std::string get(std::string_view path) {
  return "GET " + std::string(path) + " HTTP/1.1\r\nHost: q\r\n\r\n";
}

inline Response text(int status, std::string body) {
  Response response;
  response.status = status;
  response.content_type = "text/plain";
  response.body = std::move(body);
  return response;
}

// The system's clock, whose monotonic time a test can stop so that nothing times out. Thread-safe.
class PausableClock final : public Clock {
 public:
  std::int64_t wall_us() override { return system_.wall_us(); }
  std::int64_t mono_us() override {
    const std::int64_t paused_at = paused_at_us_;
    return paused_at != 0 ? paused_at : system_.mono_us();
  }
  void pause() { paused_at_us_ = system_.mono_us(); }
  // Jumps to the system's time.
  void resume() { paused_at_us_ = 0; }

 private:
  SystemClock system_;
  std::atomic<std::int64_t> paused_at_us_{0};
};

// Routes: POST /echo, GET /empty (204), GET /park (the test responds), GET /drop (drops the responder), GET
// /show/:a/:b, GET /big/:bytes.
class ServerTest : public ::testing::Test {
 protected:
  void start(ServerSettings settings = {}, LogSink& log = null_log()) {
    settings.bind_address = "127.0.0.1";
    settings.port = 0;
    auto listening = Server::listen(settings, clock_, Logger(log, "http"));
    ASSERT_TRUE(listening) << listening.error().what;
    server_ = std::move(*listening);
    server_->set_routes(routes());
  }
  Client client() { return Client(server_->port()); }

  std::shared_ptr<Routes> routes() {
    auto table = std::make_shared<Routes>();
    table->add(Method::post, "/echo", [](Request request, Responder responder) {
      responder.send(text(200, std::move(request.body)));
    });
    table->add(Method::get, "/empty", [](Request, Responder responder) { responder.send(text(204, "")); });
    table->add(Method::get, "/park",
               [this](Request, Responder responder) { parked_.put(std::move(responder)); });
    table->add(Method::get, "/drop", [](Request, Responder) {});
    table->add(Method::get, "/show/:a/:b", [](Request request, Responder responder) {
      responder.send(text(200, request.params[0] + "|" + request.params[1] + "|" +
                                   request.query_value("q").value_or("-") + "|" + request.tenant_header));
    });
    const Handler big = [](Request request, Responder responder) {
      responder.send(text(200, std::string(std::stoul(request.params[0]), 'x')));
    };
    table->add(Method::get, "/big/:bytes", big);
    table->add(Method::head, "/big/:bytes", big);
    return table;
  }

  PausableClock clock_;
  Parked parked_;
  std::unique_ptr<Server> server_;
};

}  // namespace queen::http::test
