# Sidekiq: sidekiq --require sidekiq_jobs.rb | ruby sidekiq_jobs.rb TEXT...
#
# Both read the server from REDIS_URL. The worker records each job; for "kill PID", it kills that
# process first.
require "sidekiq"

class Note
  include Sidekiq::Job

  def perform(text)
    Process.kill("KILL", Integer(text.delete_prefix("kill "))) if text.start_with?("kill ")
    Sidekiq.redis { |store| store.call("RPUSH", "notes", text) }
  end
end

ARGV.each { |text| Note.perform_async(text) } if $PROGRAM_NAME == __FILE__
