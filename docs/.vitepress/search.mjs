// How the site's search ranks its results. check-site.mjs tests the ranking with the same options. VitePress sends the
// functions to the browser as source text, so they must not use anything from outside.

export const searchOptions = {
  // People also type whole questions, and an answer rarely repeats every word of its question. So a section needs only
  // some of the words, and those that every question has do not count.
  combineWith: 'OR',
  processTerm(term) {
    const fillers =
      /^(an?|and|are|as|at|be|by|can|do|does|for|from|how|i|if|in|is|it|my|of|on|or|s|should|that|the|there|this|to|what|when|which|why|with)$/i
    return fillers.test(term) ? null : term.toLowerCase()
  },

  // Only the last word may be unfinished, and a short word with a typo looks like too many others.
  prefix: (_term, index, terms) => index === terms.length - 1,
  fuzzy: (term) => term.length > 5 && 0.2,
  boost: { title: 4, text: 2, titles: 1 },

  // Each result is a section of a page. Pages that teach a topic rank above those that only list or mention it, and a
  // page's introduction ranks above its details. That of a recipe does not, or it would outrank the guide to its topic.
  boostDocument(id, _term, section) {
    if (/\/api\//.test(id)) return 0.1
    const teaches = !/\/(reference\/(?!faq)|project\/|[A-Z]+\.html)/.test(id)
    const isIntroduction = section?.titles.length === 0
    return (teaches ? 1 : 0.4) * (isIntroduction && !id.includes('/recipes/') ? 1.5 : 1)
  },
}
