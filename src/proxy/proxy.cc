#include "proxy/proxy.h"

#include "proxy/control/control.h"
#include "proxy/gateway/client_address.h"
#include "proxy/gateway/gateway.h"
#include "proxy/probes.h"
#include "proxy/usage/usage_writer.h"
#include "proxy/users/users.h"

namespace queen::proxy {
namespace {

// The dashboard's files are the same on both listeners, and public.
bool is_dashboard_file(std::string_view pattern) {
  return pattern == "/" || pattern.starts_with("/assets/");
}

// The meter with what stores its rows.
struct Metering {
  Metering(Context& context, disk::Disk& disk)
      : store(make_usage_store(context)),
        meter(*store, context.clock, fmt::format("{:016x}", context.random.next()),
              context.settings.usage.keep_days),
        writer(context.settings.usage, meter, *store, disk, context.log) {}

  std::unique_ptr<UsageStore> store;
  StoredMeter meter;
  UsageWriter writer;
};

class RunningProxy final : public Proxy {
 public:
  RunningProxy(Settings settings, ProxyParts parts)
      : executor_("queen-proxy", parts.clock),
        context_{std::move(settings),        executor_, parts.clock, parts.random, parts.log,
                 std::move(parts.broker_of), nullptr},
        sinks_(parts.sinks),
        metering_(context_, parts.disk) {
    context_.store = make_directory_store(context_);
  }
  ~RunningProxy() override { stop(); }

  Status start_tasks() {
    auto sessions = make_sessions(context_.settings.users, context_.directory(), context_.clock);
    if (!sessions) return std::move(sessions).error();
    sessions_ = std::move(*sessions);
    gateway_.emplace(GatewayServices{context_, *sessions_, limiter_, metering_.meter});
    if (!context_.settings.separate_tenants)
      context_.log.warn("clusters_share_data", {{"cause", "QUEEN_PROXY_TENANT_HEADER is false"}});
    run_until_stop(context_.store->follow(stop_));
    run_until_stop(seed_directory(context_, control_passwords_, stop_));
    run_until_stop(limiter_.run(stop_));
    run_until_stop(metering_.writer.run(stop_));
    return {};
  }

  sink::ClusterStatus cluster_status(std::string_view cluster_id) const override {
    return sink_cluster_status(context_, cluster_id);
  }

  std::shared_ptr<const http::Routes> make_routes(std::shared_ptr<const http::Routes> broker_routes,
                                                  auth::BrowserSettings browser) override {
    context_.broker_routes = std::move(broker_routes);
    auto routes = std::make_shared<http::Routes>();
    gateway_->add_routes(*routes);
    add_probe_routes(*routes, context_);
    for (const auto& [method, pattern] : context_.broker_routes->patterns())
      if (is_dashboard_file(pattern))
        routes->add(method, pattern, std::cref(broker_handler(context_, method, pattern)));
    add_control_routes(*routes, {context_, metering_.meter, limiter_, control_passwords_});
    add_sink_routes(*routes, context_, sinks_);
    http::Guard users =
        add_user_routes(*routes, {context_, *sessions_, passwords_, metering_.meter, limiter_});
    browser.restrict_browser_hosts = false;
    if (const std::string& origin = context_.settings.users.public_origin; !origin.empty())
      browser.allowed_origins.push_back(origin);
    http::Guard policy =
        auth::with_browser_policy(std::move(browser), context_.audit,
                                  [this, users = std::move(users)](http::Request& head, bool retried) {
                                    return guard(users, head, retried);
                                  });
    routes->set_guard([this, policy = std::move(policy)](http::Request& head, bool retried) {
      if (const auto& trusted = context_.settings.gateway.trusted_proxies; !trusted.empty() && !retried)
        head.peer_address = client_address(trusted, head);
      return policy(head, retried);
    });
    return routes;
  }

  std::string metrics_text() const override {
    MetricsPage page;
    gateway_->write_metrics(page);
    limiter_.write_metrics(page);
    page.family("queen_proxy_usage_unstored_rows", MetricsPage::Type::Gauge,
                "Usage rows with counts that are only in memory.");
    page.sample({}, static_cast<double>(metering_.meter.unstored_rows()));
    return page.text();
  }

  void stop() final {
    if (std::exchange(stopped_, true)) return;
    executor_.post([this] { stop_.set(); });
    executor_.run_until([this] { return tasks_running_ == 0 && context_.handlers_running == 0; });
    executor_.stop();
    context_.broker_routes.reset();  // they must not outlive the brokers
  }

 private:
  void run_until_stop(Task<void> task) {
    ++tasks_running_;
    spawn(executor_, std::move(task), [this] { --tasks_running_; });
  }

  http::Verdict guard(const http::Guard& users, http::Request& head, bool retried) {
    if (head.route.starts_with(kControlRoutePrefix)) return guard_control_route(context_, head);
    if (is_user_route(head.route)) return users(head, retried);
    if (is_dashboard_file(head.route)) return {.body_bytes_max = 0};
    if (is_probe_route(head.route)) return guard_probe_route(context_, head);
    return gateway_->guard(head, retried);
  }

  ThreadExecutor executor_;
  Context context_;
  const SinkSupport sinks_;
  Metering metering_;
  NodeLimiter limiter_{context_, metering_.meter};
  Passwords passwords_{executor_};
  Passwords control_passwords_{executor_};  // separate, so that logins cannot fill its queue
  std::unique_ptr<Sessions> sessions_;
  std::optional<Gateway> gateway_;
  Signal stop_{executor_};
  std::atomic<int> tasks_running_{0};
  bool stopped_ = false;
};

}  // namespace

Result<std::unique_ptr<Proxy>> Proxy::start(Settings settings, ProxyParts parts) {
  auto proxy = std::make_unique<RunningProxy>(std::move(settings), std::move(parts));
  if (auto started = proxy->start_tasks(); !started) return std::move(started).error();
  return std::unique_ptr<Proxy>(std::move(proxy));
}

}  // namespace queen::proxy
