// A single-threaded HTTP/1.1 test server that records requests and sends scripted responses.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

namespace queen {

struct NamedValue {
  std::string name;
  std::string value;
};

struct RecordedRequest {
  std::string method;
  std::string target;  // path and query, verbatim
  std::string version;
  std::vector<NamedValue> headers;  // names in lower case
  std::string body;
  std::string header(std::string_view name) const;
  std::vector<std::string> header_names() const;  // sorted
};

struct ServerReply {
  int status = 200;
  std::vector<NamedValue> headers;
  std::string body;
  enum class Then : std::uint8_t {
    keep,
    close,
    hang,
    drop
  } then = Then::keep;  // `hang` and `drop` send no response
  int pause_ms = 0;     // delay before each byte of the body
};

class RecordingServer {
 public:
  using Handler = std::function<ServerReply(const RecordedRequest&)>;
  // Called once the headers arrive. If it returns a reply, the server sends it and closes without reading the
  // body.
  using EarlyHandler = std::function<std::optional<ServerReply>(const RecordedRequest&)>;

  explicit RecordingServer(Handler handler, EarlyHandler early = nullptr);
  ~RecordingServer();
  RecordingServer(const RecordingServer&) = delete;
  RecordingServer& operator=(const RecordingServer&) = delete;

  int port() const { return port_; }
  std::string host() const { return "127.0.0.1:" + std::to_string(port_); }
  std::string endpoint() const { return "http://" + host(); }
  std::vector<RecordedRequest> seen() const;
  // Keeps accepting connections but stops reading from them.
  void stop_reading() { reading_.store(false); }
  // Completes hanging requests with status 200 and an empty body.
  void release_hanging();
  std::size_t hanging() const { return hanging_.load(); }

 private:
  struct Connection {
    std::string in;
    bool waits = false;  // its request hangs
  };
  void run();
  void accept_one();
  bool read_some(int fd, Connection& connection);  // returns false to close the connection
  bool handle_requests(int fd, Connection& connection);
  static bool send_reply(int fd, const ServerReply& reply, bool is_head);

  Handler handler_;
  EarlyHandler early_;
  int listener_ = -1;
  int port_ = 0;
  std::map<int, Connection> connections_;  // by descriptor; server thread only
  mutable std::mutex mutex_;               // guards seen_
  std::vector<RecordedRequest> seen_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> reading_{true};
  std::atomic<bool> release_{false};
  std::atomic<std::size_t> hanging_{0};
  std::thread thread_;
};

}  // namespace queen
