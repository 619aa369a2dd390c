// The table of contents. check-site.mjs fails if a page is missing from it.

const section = (text, folder, pages, collapsed = false) => ({
  text,
  collapsed,
  items: Object.entries(pages).map(([page, text]) => ({ text, link: `${folder}/${page}` })),
})

export const sidebar = [
  section('Getting started', '/start', {
    tutorial: 'Tutorial',
    nestjs: 'NestJS quick start',
    concepts: 'Core concepts',
    'do-you-need-a-lock': 'Do you need a lock?',
    installation: 'Installation',
  }),
  section('Guides', '/guide', {
    locks: 'Locks (mutex)',
    waiting: 'Waiting and timeouts',
    'lost-locks': 'Long work and lost locks',
    'read-write-locks': 'Read-write locks',
    semaphores: 'Semaphores and rate limits',
    'scheduled-jobs': 'Scheduled jobs',
    'leader-election': 'Leader election',
    batching: 'Batching',
    'passing-a-lock': 'Passing a lock on',
    transactions: 'Transactions',
    'fencing-tokens': 'Fencing tokens',
    'error-handling': 'Handling errors',
    testing: 'Testing',
  }),
  section('NestJS', '/nestjs', {
    configuration: 'Configuration',
    'locking-requests': 'Locking requests',
    shutdown: 'Graceful shutdown',
    api: 'NestJS API',
  }),
  section('Recipes', '/recipes', {
    'placing-orders': 'Placing orders',
    'cache-stampede': 'Cache stampede',
    'token-refresh': 'Token refresh',
    bullmq: 'BullMQ jobs per customer',
    crontab: 'Crontab jobs',
    sessions: 'Sessions',
    prisma: 'Prisma',
    vendure: 'Vendure',
  }),
  section('Operations', '/operations', {
    connecting: 'Connecting to Redis',
    'managed-services': 'Managed services',
    production: 'Production checklist',
    scaling: 'Scaling',
    fallbacks: 'When Redis is down or slow',
    monitoring: 'Monitoring',
    troubleshooting: 'Troubleshooting',
    maintenance: 'Maintenance',
  }),
  section('Explanation', '/explanation', {
    redlock: 'How Redlock works',
    guarantees: 'Guarantees',
    verification: 'How it is tested',
    comparison: 'Comparison',
  }),
  section('Reference', '/reference', {
    options: 'Options',
    errors: 'Errors and warnings',
    metrics: 'Metrics',
    cli: 'Command line',
    'redis-keys': 'Redis keys',
    migration: 'Migration',
    faq: 'FAQ',
  }),
  section(
    'Project',
    '',
    {
      'project/benchmarks': 'Benchmarks',
      'project/changelog': 'Changelog',
      'project/security': 'Security',
      'project/contributing': 'Contributing',
    },
    true,
  ),
]
